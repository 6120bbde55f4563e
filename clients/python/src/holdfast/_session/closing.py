"""The graceful end of a session, on the worker thread.

Python cannot interrupt a thread, so work may ignore that its client is closing. Its
successor must not start beside it, so the session then lasts until that work returns.
A grant that is not released counts as such work, although closing does not wait for it.
"""

import enum
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from .._runtime.callbacks import warn
from .._runtime.scope import Stack
from .._runtime.signals import Signal
from .._runtime.worker import Timer
from .lease import CLOSED, Hold

if TYPE_CHECKING:
    from .session import Session

# How long `close` waits for work that has outlasted the grace, after it was told.
_STOP_SECONDS = 1.0
# How often a closed client looks for holds that nothing can release any more.
_REVIEW_SECONDS = 1.0
_MAX_NAMED_LOCKS = 20


class _Phase(enum.Enum):
    WAITING = enum.auto()  # the callers of `close` wait for the work
    KEEPING = enum.auto()  # they have returned, and running work keeps its locks
    ENDED = enum.auto()


class Closing:
    """Lets running work finish, and then calls `free_locks` with the stopped holds."""

    def __init__(
        self, session: "Session", free_locks: Callable[[set[Hold]], None]
    ) -> None:
        self._session = session
        self._free_locks = free_locks
        self._phase = _Phase.WAITING
        holds = session.holds.all()
        # The current phase ends when these have been released.
        self._awaited = {h for h in holds if h.has_work() and h.ends_by_itself()}
        self.kept: list[Hold] = []  # that outlast `close`; any thread may read it
        self._callers: list[Signal] = []
        self._timers: list[Timer] = []

    def join(self, stack: Stack, grace: float, may_return: Signal) -> bool:
        """Handle one call of `close`. Return whether its caller can wait for the end.

        It sets `may_return` if work keeps the session open. A job or transaction that
        closes its own client, as from a signal handler, goes on. A primary or an
        ordinary block is told to stop, but keeps its lock until it has.
        """
        own = {hold for hold in self._awaited if _is_own(hold, stack)}
        holds = self._session.holds.all()
        if grace == 0:
            self._end({hold for hold in own if hold.scope})
            return True
        self._callers.append(may_return)
        if self._phase is not _Phase.WAITING:
            self._stop_waiting()  # a repeated call gives no further grace
            return True
        self._session.lose([hold for hold in holds if hold.loss_waiters], CLOSED)
        self._later(grace, lambda: self._end_grace(grace))
        if any(map(_goes_on, own)):
            return False
        self.forget(list(own))
        return True

    def forget(self, holds: list[Hold]) -> None:
        """Stop waiting for these holds."""
        self._awaited.difference_update(holds)
        if not self._awaited:
            self._stop_waiting()

    def keeps(self, hold: Hold) -> bool:
        """Report whether the hold stays held, although its work may have been told."""
        return self._phase is not _Phase.ENDED and hold.has_work()

    def _later(self, delay: float, function: Callable[[], None]) -> None:
        self._timers.append(self._session.worker.call_later(delay, function))

    def _cancel_timers(self) -> None:
        while self._timers:
            self._timers.pop().cancel()

    def _end_grace(self, grace: float) -> None:
        self._session.lose(self._session.holds.all(), CLOSED)
        self._later(min(grace, _STOP_SECONDS), self._stop_waiting)

    def _stop_waiting(self) -> None:
        """Free all locks but those of running work."""
        session = self._session
        holds = session.holds.all()
        self._awaited = {hold for hold in holds if hold.has_work()}
        if not self._awaited or self._phase is _Phase.ENDED:
            return self._end(set())
        self._phase = _Phase.KEEPING
        self.kept = list(self._awaited)
        self._cancel_timers()
        session.lose(holds, CLOSED)
        session.free([hold for hold in holds if hold not in self._awaited])
        session.when_settled(self._let_callers_return)
        self._later(session.settings.patience, self._let_callers_return)
        self._later(_REVIEW_SECONDS, self._review)

    def _review(self) -> None:
        if self._session.has_ended:
            return
        if all(hold.has_work() for hold in self._awaited):
            self._timers.pop()  # this call's, which is always the latest
            self._later(_REVIEW_SECONDS, self._review)
        else:
            self._stop_waiting()

    def _let_callers_return(self) -> None:
        while self._callers and self._phase is _Phase.KEEPING:
            self._session.worker.notify(self._callers.pop())

    def _end(self, stopped: set[Hold]) -> None:
        self._cancel_timers()
        if self._phase is not _Phase.ENDED:
            self._phase = _Phase.ENDED
            self._session.lose(self._session.holds.all(), CLOSED)
            self._free_locks(stopped)


def warn_of_kept(holds: Iterable[Hold]) -> None:
    """Name those of the holds that a closed client still keeps."""
    kept = [hold for hold in holds if not (hold.given_up or hold.lease.loss())]
    names = sorted({hold.want.name for hold in kept})
    if not names:
        return
    listed = ", ".join(map(repr, names[:_MAX_NAMED_LOCKS]))
    if more := names[_MAX_NAMED_LOCKS:]:
        listed += f" and {len(more)} more"
    warn(
        "the client is closed, but keeps these locks until they are released or the "
        f"process ends: {listed}; to free a lock, end its block or release its grant, "
        "or close with grace=0 if no work is running"
    )


def _goes_on(hold: Hold) -> bool:
    return hold.want.has_outcome or bool(hold.loss_waiters) or hold.is_in_transaction()


def _is_own(hold: Hold, stack: Stack) -> bool:
    """Report whether the hold's work cannot go on while this caller waits."""
    if stack.encloses(hold.scope):
        return True
    return hold.scope is None and stack.requester.may_be(hold.requester)
