"""Interprets the failures of one acquire. Threads and tasks share these decisions."""

import math
from collections.abc import Callable, Hashable

from ._arming.attempt import Obstacle, Setback
from ._arming.retries import FIRST_PAUSE_SECONDS, Retries, Retry
from ._runtime.callbacks import warn
from ._runtime.time import Backoff, now
from ._want import Want
from .errors import Busy, Closed, Limit, LockLost, Unavailable

# The other causes are decisions of an operator or of the application.
_OUTAGE_LOSSES = ("unreachable", "expired", "session-ended")
_LONG_QUEUE_SECONDS = 60.0
_MAX_ROOM_PAUSE_SECONDS = 5.0


class Recovery:
    """What a call remembers from its first failure on."""

    def __init__(
        self, want: Want, wait_until: float, is_stopped: Callable[[], bool]
    ) -> None:
        # Whether an earlier grant of this call may have used up the key or period.
        self.may_have_used = False
        self._want = want
        self._wait_until = wait_until
        self._is_stopped = is_stopped
        self._retries = Retries(wait_until, want.is_candidate)
        self._last: tuple[Setback, Hashable] | None = None  # with its step
        self._seconds = math.inf  # for the next attempt at that step
        self._has_warned = False
        self._room_pauses = Backoff(_MAX_ROOM_PAUSE_SECONDS, first=FIRST_PAUSE_SECONDS)
        self._no_room: Limit | None = None  # the latest refusal by a full quota

    def seconds_for(self, step: Hashable) -> float:
        """Return the most that the next attempt at a step may take."""
        return self._seconds if self._last and self._last[1] == step else math.inf

    def after_grant(self, queued: float) -> None:
        """Start the default limits again after a long time behind other holders."""
        if queued > _LONG_QUEUE_SECONDS and self._wait_until == math.inf:
            self._retries = Retries(self._wait_until, self._want.is_candidate)
            self._seconds = math.inf

    def after_setback(
        self, setback: Setback, step: Hashable, began: float, is_contended: bool
    ) -> Retry | None:
        """Return the next attempt, or None if the setback ends the call."""
        retry = self._retries.after(setback, step, began, now(), is_contended)
        if retry is None or self._is_stopped():
            return None
        self._last, self._seconds = (setback, step), retry.seconds
        if setback.obstacle is Obstacle.UNREACHABLE and not self._has_warned:
            self._has_warned = True
            lock, cause = self._want.name, " ".join(str(setback.error).split())
            warn(f"a gate of lock {lock!r} cannot be armed: {cause}; trying again")
        return retry

    def after_outage(self, error: Exception) -> Retry | None:
        """Like `after_setback`, for a lost grant or a run that was not confirmed."""
        is_lost = isinstance(error, LockLost) and error.cause in _OUTAGE_LOSSES
        if not is_lost and not isinstance(error, Unavailable):
            return None
        # A job that gives up may never run, so it asks again even without a wait.
        is_job = is_lost and "onceFor" in self._want.fields
        setback = Setback(error, Obstacle.SERVICE_AWAY, math.inf if is_job else 0.0)
        return self.after_setback(setback, None, now(), False)

    def after_refusal(self, error: Exception) -> Retry | None:
        """Like `after_setback`, for a request that was not granted.

        A request waits for an absent service by itself, so its `Unavailable` is final.
        """
        if isinstance(error, LockLost):  # an earlier member of a set
            return self.after_outage(error)
        if isinstance(error, Limit) and error._lacks_room:
            return self._after_full_quota(error)
        if self._last is None or not isinstance(error, (Busy, Closed)):
            return None
        if isinstance(error, Closed) and self._is_done_elsewhere(error):
            return None
        setback, step = self._last
        if isinstance(error, Closed) and error.run and not self.may_have_used:
            if retry := self.after_setback(setback, step, now(), False):
                return retry
        # The holder may be failing in the same way, so this must not pass for a skip.
        raise setback.error

    def check_stopped(self) -> None:
        """Raise the last error if the call was stopped during a pause."""
        if self._last and self._is_stopped():
            raise self._last[0].error
        if self._no_room and self._is_stopped():
            raise self._no_room

    def _after_full_quota(self, error: Limit) -> Retry | None:
        """Back off within an explicit wait. The default must not hide a low quota."""
        left = self._wait_until - now()
        if not 0 < left < math.inf or self._is_stopped():
            return None
        self._no_room = error
        return Retry(True, min(self._room_pauses.next_pause(), left), math.inf)

    def _is_done_elsewhere(self, error: Closed) -> bool:
        """Report whether another caller's work is what closes the lock."""
        outcome = error.run.outcome if error.run else None
        if outcome == "succeeded":
            return True
        if self.may_have_used:
            return False
        if outcome == "running":
            # The last try of a wait is also refused for a holder that is still arming.
            return now() < self._wait_until
        return outcome is not None or "oncePerMs" in self._want.fields
