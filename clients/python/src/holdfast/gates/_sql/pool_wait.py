"""Limits the gate's wait for a connection.

The lock's waiters may hold all connections of a pool. The holder would then keep the
lock for the pool's whole timeout, and so would each holder after it. So an attempt
ends after a few seconds in which the pool has served nobody.
"""

import math
from collections.abc import Callable

from ..._arming.attempt import Attempt, pool_full
from ..._runtime.callbacks import warn
from ..._runtime.time import now
from ...errors import Unavailable

_REVIEW_SECONDS = 5.0
# The default of psycopg and SQLAlchemy, and so no limit that the user has set.
_DEFAULT_POOL_TIMEOUT = 30.0


class PoolWaits:
    """What the waits of one gate share. `limit` is its `pool_wait`, if that is set."""

    def __init__(self, limit: float | None) -> None:
        self.limit = limit
        self.seconds = limit or _REVIEW_SECONDS
        self.served = 0  # the waits that got a connection from an unknown kind of pool
        self._has_advised = False

    def begin(self, attempt: Attempt) -> "PoolWait":
        """Start a wait."""
        return PoolWait(self, attempt)

    def advise(self) -> None:
        """Log the likely cause of a long wait, once."""
        if not self._has_advised:
            self._has_advised = True
            warn(str(_exhausted(self.seconds)))


class PoolWait:
    """One wait for a connection. It lasts for `seconds`, and then as `extend` says."""

    def __init__(self, waits: PoolWaits, attempt: Attempt) -> None:
        self.attempt = attempt
        self.waits = waits
        self.seconds = waits.limit or min(waits.seconds, attempt.seconds)
        self.may_retry = attempt.may_retry and waits.limit is None
        self.is_extended = False
        self.is_serving: bool | None = None  # at the last review
        self._waited = self.seconds
        self._count_served: Callable[[], int] | None = None
        self._served = waits.served
        self._pool_timeout = math.inf

    def watch(self, count_served: Callable[[], int], timeout: float | None) -> None:
        """Describe the pool: a number that rises as it serves, and its own timeout."""
        self._count_served, self._served = count_served, count_served()
        if timeout is not None and timeout != _DEFAULT_POOL_TIMEOUT:
            self._pool_timeout = timeout

    def longest(self) -> float:
        """Return the most seconds that the wait can last, with all extensions."""
        left = self.attempt.pool_until - now() if self.may_retry else 0.0
        return max(self.seconds, left)

    def extend(self) -> float:
        """Return the seconds until the next review, or 0 if the wait is over."""
        if not self.may_retry:
            return 0.0
        if self._count_served:
            served = self._count_served()
            self.is_serving = served > self._served
        else:
            served = self.waits.served
            self.is_serving = True if served > self._served else None
        self._served = served
        seconds = min(self.attempt.pool_seconds(self.is_serving), self.waits.seconds)
        if seconds:
            self.is_extended = True
            self._waited += seconds
            self.waits.advise()
        return seconds

    def failure(self) -> Unavailable:
        """Return the error for a wait that is over, and classify it."""
        error = _exhausted(self._waited)
        if self.may_retry:
            self.waits.advise()
            self.attempt.report(pool_full(error, self._pool_timeout))
        return error


def _exhausted(seconds: float) -> Unavailable:
    shown = round(seconds, 1) if seconds > 1 else round(seconds, 3)
    return Unavailable(
        f"the gate got no database connection from its pool within {shown:g} s: "
        "return connections before waiting for a lock, or raise the gate's pool_wait"
    )
