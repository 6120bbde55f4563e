"""Decides whether, when and how an acquire tries again. Times are passed in.

The cases are in clients/conformance/testdata/retry-pauses.json.
"""

import math
from collections.abc import Hashable
from typing import NamedTuple

from .._runtime.time import Backoff
from .attempt import Obstacle, Setback

FIRST_PAUSE_SECONDS = 0.2
MAX_PAUSE_SECONDS = 2.0
_LAST_ATTEMPT_SECONDS = 1.0  # for an attempt at the very end of the wait
# How many times longer than a slow attempt a contended lock is left to the others.
_YIELD_FACTOR = 10


class Retry(NamedTuple):
    """The next attempt."""

    gives_back: bool  # whether the lock is released during the pause
    pause: float
    seconds: float  # the most that the attempt may take at the gate that has failed


class Retries:
    """The failed attempts of one call.

    Args:
        wait_until: When the caller's wait ends. It is infinite without an explicit
            wait, and has passed for a call that does not wait.
        is_candidate: Whether the call is for an election.
    """

    def __init__(self, wait_until: float, is_candidate: bool = False) -> None:
        self._wait_until = wait_until
        self._is_candidate = is_candidate
        self._has_met_silence = False
        self._pauses = Backoff(MAX_PAUSE_SECONDS, first=FIRST_PAUSE_SECONDS)
        self._first_began: dict[Hashable, float] = {}
        # Each obstacle has its own patience, because a restarted proxy is first
        # unreachable and then undrained.
        self._met_at: dict[tuple[Hashable, Obstacle | None], float] = {}

    def after(
        self,
        setback: Setback,
        step: Hashable,
        began: float,
        ended: float,
        is_contended: bool,
    ) -> Retry | None:
        """Return the next attempt, or None if the call must fail.

        `step` identifies what has failed, such as one gate of one lock.
        """
        if setback.obstacle is None:
            return None
        met_at = self._met_at.setdefault((step, setback.obstacle), began)
        left = self._deadline(setback, met_at) - ended
        allowed = self._first_began.setdefault(step, began) + setback.limit - ended
        if left <= 0 or allowed <= FIRST_PAUSE_SECONDS:
            return None
        # One silence is often a brief stall, such as a pooler's pause, and a long
        # pause would leave this host idle for minutes after it.
        if setback.is_silence and not self._has_met_silence:
            self._has_met_silence, is_contended = True, False
        room = min(left, allowed)
        pause = self._pause(setback.obstacle, ended - began, is_contended, room)
        pause = min(pause, left, allowed - FIRST_PAUSE_SECONDS)
        seconds = min(max(left - pause, _LAST_ATTEMPT_SECONDS), allowed - pause)
        # The next holder would have to wait for the same older write.
        return Retry(setback.obstacle is not Obstacle.DRAINING, pause, seconds)

    def _deadline(self, setback: Setback, met_at: float) -> float:
        by_default = met_at + setback.patience
        if self._wait_until == math.inf:
            return by_default
        if setback.obstacle is Obstacle.DRAINING:
            return max(by_default, self._wait_until)
        return self._wait_until

    def _pause(
        self, obstacle: Obstacle, took: float, is_contended: bool, room: float
    ) -> float:
        if obstacle is Obstacle.DRAINING:
            return FIRST_PAUSE_SECONDS
        # A long pause leaves half of the time for the queue and further attempts.
        away = min(self._yield(obstacle, took, is_contended), room / 2)
        return max(self._pauses.next_pause(), away)

    def _yield(self, obstacle: Obstacle, took: float, is_contended: bool) -> float:
        """Return how long to stay away from a lock that an attempt has held."""
        if self._is_candidate:  # whoever gets the lock keeps it
            return 0.0
        # The other waiters of a full pool's lock are often in this process. Long
        # pauses would leave them all idle after the pool has recovered. Shorter ones
        # would leave other hosts under half of the time.
        if obstacle is Obstacle.POOL_FULL:
            return took
        return _YIELD_FACTOR * took if is_contended else took
