"""Decides when a waiter behind a pooler polls. Times are in seconds.

There, a granted lock is idle until its waiter polls, so a waiter polls early if its
grant is near. A wrong estimate only changes when the grant is noticed. The cases are in
clients/conformance/testdata/poll-pauses.json.
"""

import math
from typing import NamedTuple

POLL_SECONDS = 0.1
MIN_PAUSE = 0.002  # for each awaited lock, which allows 500 polls a second in all
# From this pace on, no poll comes early. A longer grant counts as this long, so that
# one long hold does not slow down the grants after it.
_SLOW_PACE = 2 * POLL_SECONDS
_WEIGHT = 3  # the number of grants that the earlier pace counts as
# The longest time between two answers in which the lock is taken to have had waiters.
# The time without any says nothing about its holds.
_MAX_GAP = 1.0
_MAX_GRANTS = 1 << 20  # a larger step of the holder's ticket does not count
# These limit the pause of a waiter that is far back.
_REST_PER_PLACE = 0.025
_MAX_REST = 0.75 * _MAX_GAP


class Pace(NamedTuple):
    """What waiters have seen of a lock."""

    ticket: int = 0  # the holder's; tickets count a lock's requests since it was idle
    since: float = 0  # when it got the lock
    seen: float = -math.inf  # when the last answer came
    waiters: int = 0  # of all clients
    average: float = 0  # from one grant to the next; 0 until the lock has changed hands

    def after(self, ticket: int, held: float, waiters: int, time: float) -> "Pace":
        """Return the pace after an answer."""
        grants, average = ticket - self.ticket, self.average
        since = time - held if grants else self.since
        if time - self.seen <= _MAX_GAP and 0 < grants <= _MAX_GRANTS:
            took = min(max(since - self.since, 0.001), grants * _SLOW_PACE)
            weight = _WEIGHT if average else 0
            average = (weight * average + took) / (weight + grants)
        return Pace(ticket, since, time, waiters, average)

    def pause(self, ticket: int, locks: int, time: float) -> float:
        """Return half of the expected wait, and at most `POLL_SECONDS`.

        `ticket` is the waiter's own, and `locks` is how many locks are awaited.
        """
        if not self.average:
            return POLL_SECONDS
        place = ticket - self.ticket
        if not 0 <= place <= self.waiters:  # tickets began again, or waiters left
            place = self.waiters
        # A long hold says nothing about the later ones. Its holder may not have noticed
        # the grant yet.
        wait = max(self.average, time - self.since) + max(place - 1, 0) * self.average
        return min(max(wait / 2, locks * MIN_PAUSE), POLL_SECONDS)

    def rest(self, ahead: int) -> float:
        """Return how long a waiter need not poll, because others are ahead of it.

        That is at most half of its expected wait. The cases are in poll-rests.json.
        """
        wait = ahead * self.average if self.average else self.seen - self.since
        return max(min(wait / 2, ahead * _REST_PER_PLACE, _MAX_REST), 0)
