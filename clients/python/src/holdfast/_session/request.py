"""Acquires one lock or a set, on the worker thread."""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from .._rpc.replies import Message
from .._rpc.transport import Result
from .._runtime.callbacks import warn, warn_once
from .._runtime.scope import Requester, Scope
from .._runtime.signals import Signal
from .._runtime.time import now
from .._runtime.worker import Timer
from ..errors import Busy, Closed, HoldfastError, Invalid, Limit, Unavailable
from . import long_wait
from .ask import Ask, acquire_fields
from .lease import Hold, Terms
from .queues import MAX_WAITS
from .session import Session
from .shortcut import Shortcut

if TYPE_CHECKING:
    from .process import ProcessState

_MIN_OPEN_SECONDS = 1.0
_POLL_SECONDS = 1.0  # between tries, while the session can take no further wait
_PROMOTION_SECONDS = 60.0  # a standby that stays one for longer is a wrong address
_PROMOTION_POLL_SECONDS = 0.5
_NO_LOCKS: frozenset[str] = frozenset()


class Request:
    """One call of `acquire` or `lock_all`. It ends with all holds or none.

    The caller creates it, and reads `holds` or `error` after its signal.
    """

    def __init__(
        self,
        state: "ProcessState",
        wants: Sequence[Terms],
        wait: float,
        scope: Scope | None,
        requester: Requester,
        signal: Signal,
    ) -> None:
        self.holds: list[Hold] = []
        self.error: HoldfastError | None = None
        self.session: Session | None = None
        self.has_queued = False  # whether it has waited behind another holder
        self.try_only = _NO_LOCKS  # locks for which it must not wait
        self._state = state
        self._wants = wants
        self._want = wants[0]
        self._wait = wait
        self._scope = scope
        self._requester = requester
        self._signal: Signal | None = signal
        self._started_at = 0.0
        self._absent_since = 0.0  # when it began, or last lost an open session
        self._is_pending = False
        self._may_wait = wait > 0
        self._over_limit = False  # whether max_waits keeps it from waiting
        self._in_queue = False
        self._awaits_limit = False  # whether the lock's other limit has refused it
        self._ask: Ask | None = None
        self._shortcut: Shortcut | None = None  # used for the first ask
        self._is_withdrawing = False
        self._was_queued = False  # whether the service has confirmed a whole wait
        self._wait_failure = ""  # of the last attempt of a wait that was withdrawn
        self._open_failure: HoldfastError | None = None  # of its last session
        self._standby_since: float | None = None
        self._timer: Timer | None = None
        self._long_wait: Timer | None = None

    def submit(self) -> None:
        """Send the request or hand it to the worker, on the caller's thread."""
        state, signal = self._state, self._signal
        may_send = state.settings.max_waits is None
        is_plain = may_send and len(self._wants) == 1 and not self._want.has_outcome
        loan = state.loans.for_call(signal, is_plain)
        if loan and signal and loan.acquire(self, signal):
            return
        if may_send and (shortcut := state.shortcuts.take()):
            fields = self.first_fields(shortcut.session, shortcut.lane[1])
            shortcut.send("Acquire", fields, self.start, shortcut)
        else:
            state.worker.post_for(signal, self.start, None)

    def first_fields(self, session: Session, request_id: str) -> str:
        """Return the fields of the first acquire, for a caller that sends it."""
        return acquire_fields(session, request_id, self._want, self._wants_to_wait())

    def new_hold(self, session: Session, grant: Message) -> Hold:
        """Return the hold for a grant of the lock that it is asking for."""
        return Hold(session.lease, self._want, grant, self._scope, self._requester)

    def succeed(self, session: Session, hold: Hold) -> None:
        """End a request that never needed `start`. Any thread may repeat this."""
        self.session = session
        self.holds = [hold]

    def start(self, shortcut: Shortcut | None) -> None:
        """Begin the request. With a shortcut, the caller sends its first acquire."""
        state, self._shortcut = self._state, shortcut
        self._is_pending = True
        self._started_at = self._absent_since = now()
        if self._wait and (limit := state.settings.max_waits):
            self._over_limit = len(state.waiting) >= limit
            if not self._over_limit:
                state.waiting.add(self)
        state.requests[self] = None
        if state.settings.refusal:
            return self.fail(Invalid(state.settings.refusal))
        if state.closed:
            if shortcut and not shortcut.session.has_ended:
                # The service may grant what the caller has sent, so withdraw it.
                self.session = shortcut.session
                self.session.requests[self] = None
                self.ask()
            return self.fail(Invalid("the client is closed"))
        if 0 < self._wait < math.inf:
            self._timer = state.worker.call_later(self._wait, self._end_wait)
        fields = self._want.fields
        if self._wait and "onceFor" in fields and "retryFailed" in fields:
            self._long_wait = state.worker.call_later(long_wait.SECONDS, self._explain)
        self._begin_lock()

    def ask(self) -> None:
        """Ask for the next lock, as soon as the session is open."""
        if not self._is_pending or self._ask or self._is_withdrawing:
            return
        if self.session is None:
            self.session = self._state.session()
            self.session.requests[self] = None
        session, shortcut, self._shortcut = self.session, self._shortcut, None
        if shortcut and shortcut.session is not session:
            shortcut = None
        if session.is_open:
            self._state.has_reached_service = True
            waits = self._wants_to_wait() and session.waits < MAX_WAITS
            has_deadline = 0 < self._wait < math.inf
            self._ask = Ask(session, self._want, waits, has_deadline, self._answered)
            self._ask.awaits_limit = waits and self._awaits_limit
            self._ask.start(shortcut)

    def fail(self, error: HoldfastError) -> None:
        """Give the caller an error, once the locks that it has are released."""
        if self._is_pending:
            error.lock = error.lock or self._want.name
            self.error = error
            self.abandon(self._signal)

    def abandon(self, signal: Signal | None) -> None:
        """Undo the request, whatever its state, and then set `signal`."""
        self._signal = None
        if ask := self._ask:
            self._ask = None
            ask.withdraw()
        self._finish()
        if self.holds and self.session:
            self.session.release(self.holds, True, False, signal)
        elif signal:
            self._state.worker.notify(signal)

    def session_ended(self) -> None:
        """Ask again in a new session, unless that cannot help."""
        session = self.session
        if session is None or not self._is_pending:
            return
        self._ask, self._is_withdrawing = None, False
        self._open_failure = session.failure
        if not session.failure:
            self._absent_since = now()
        # A wait without a limit is the default, and must not hide a wrong address.
        may_outlast = self._wait < math.inf or session.met_installer()
        awaits_server = self._may_wait and (may_outlast or self._is_patient())
        if self.holds:
            self._check_members()
        elif session.failure and awaits_server and session.met_standby():
            self._await_promotion(session)
        elif session.failure and not (awaits_server and session.may_open_later()):
            self.fail(session.opening_failure())
        else:
            if session.failure:
                warn_once(f"{session.failure}; trying again until the wait is over")
            del session.requests[self]
            self.session = None
            self.ask()

    def _is_patient(self) -> bool:
        """A job that gives up may never run, so it tries a known service for a TTL."""
        state = self._state
        if not state.has_reached_service or "onceFor" not in self._want.fields:
            return False
        return now() < self._absent_since + state.settings.ttl

    def _await_promotion(self, session: Session) -> None:
        if self._standby_since is None:
            self._standby_since = now()
            if not session.has_warned:
                session.has_warned = True
                warn(f"{session.failure}; waiting up to a minute for its promotion")
        if now() - self._standby_since >= _PROMOTION_SECONDS:
            return self.fail(session.opening_failure())
        del session.requests[self]
        self.session = None
        self._state.worker.call_later(_PROMOTION_POLL_SECONDS, self.ask)

    def _explain(self) -> None:
        if session := self.session or self._state.current:
            name, key = self._want.name, self._want.fields["onceFor"]
            long_wait.report(session, name, key, lambda: self._is_pending)

    def _wants_to_wait(self) -> bool:
        if self._over_limit or self._want.name in self.try_only:
            return False
        return self._may_wait

    def _begin_lock(self) -> None:
        self._awaits_limit = False
        self._in_queue = self._wants_to_wait()
        if not self._in_queue or self._state.queues.enter(self._want.name, self):
            self.ask()

    def _leave_queue(self) -> None:
        if self._in_queue:
            self._in_queue = False
            self._state.queues.leave(self._want.name, self)

    def _finish(self) -> None:
        if not self._is_pending:
            return
        self._is_pending = False
        del self._state.requests[self]
        self._state.waiting.discard(self)
        if self.session:
            del self.session.requests[self]
        if self._timer:
            self._timer.cancel()
        if self._long_wait:
            self._long_wait.cancel()
        self._leave_queue()

    def _answered(self, result: Result) -> None:
        assert self.session and self._ask
        self.has_queued |= self._ask.queued
        waited, self._ask = self._ask.waits, None
        if isinstance(result, HoldfastError):
            return self._refused(result, waited)
        if self.session.lease.loss():
            return self.session.check()
        if result.get("ended"):
            return self.ask()
        hold = self.new_hold(self.session, result["grant"])
        self.session.add_hold(hold, result["grant"])
        self.holds.append(hold)
        if len(self.holds) < len(self._wants):
            self._leave_queue()
            self._want, self._was_queued = self._wants[len(self.holds)], False
            hold.watch(lambda: self._state.worker.post(self._check_members))
            return self._begin_lock()
        self._finish()
        if signal := self._signal:
            self._signal = None  # it leads to the caller's task, and so to the grant
            self._state.worker.notify(signal)

    def _refused(self, error: HoldfastError, waited: bool) -> None:
        if limit_in_use := self._awaitable_limit(error):
            if not waited:
                error = Busy(f"it is in use with limit {limit_in_use}")
            elif not self._awaits_limit:  # otherwise the service cannot queue it
                return self._await_limit(limit_in_use)
        run = error.run if isinstance(error, Closed) else None
        is_running = run is not None and run.outcome == "running"
        if is_running and self._want.awaited_run and self._may_wait:
            error = Busy(str(error))  # a limit has kept it from waiting
        has_run = isinstance(error, Closed) and self._want.is_once
        if waited or has_run or not isinstance(error, (Busy, Closed)):
            self.fail(error)
        elif self._wants_to_wait():
            self._state.worker.call_later(_POLL_SECONDS, self.ask)
        elif self._wait and not self._may_wait:
            self.fail(self._timed_out(error))
        elif self._over_limit and isinstance(error, Busy):
            self.fail(
                Limit(
                    f"cannot wait for lock {self._want.name!r}: this client already "
                    f"has {self._state.settings.max_waits} waits; raise max_waits"
                )
            )
        else:
            self.fail(error)

    def _awaitable_limit(self, error: HoldfastError) -> int:
        """Return the other limit that has refused it, if it may wait for that to end.

        A deployment that changes a limit uses both for a while. An endless wait would
        hide a limit that is simply wrong.
        """
        want = self._want
        if not isinstance(error, Limit) or not 0 < self._wait < math.inf:
            return 0
        if want.is_candidate or want.name in self.try_only:
            return 0
        has_permits = "limit" in want.fields and error._limit_in_use > 1
        return error._limit_in_use if has_permits else 0

    def _await_limit(self, limit_in_use: int) -> None:
        self._awaits_limit = True
        warn(
            f"lock {self._want.name!r} is in use with limit {limit_in_use}, not "
            f"{self._want.fields['limit']}; waiting until its holders have left"
        )
        self.ask()

    def _check_members(self) -> None:
        """Fail if an earlier member of the set is lost."""
        if self._is_pending:
            for hold in self.holds:
                if loss := hold.loss():
                    return self.fail(loss.error(hold.want.name))

    def _end_wait(self) -> None:
        """Withdraw the wait and try once more, to get the service's own verdict."""
        self._may_wait = False
        ask, worker = self._ask, self._state.worker
        if ask and ask.waits:
            queued, self._wait_failure = ask.queued, ask.failure

            def try_once() -> None:
                self._is_withdrawing, self._was_queued = False, queued
                self.ask()

            self._ask, self._is_withdrawing = None, True
            ask.withdraw(try_once)
        self._leave_queue()
        self.ask()
        if self.session and not self.session.is_open:
            left = self._started_at + _MIN_OPEN_SECONDS - now()
            self._timer = worker.call_later(left, self._end_opening)
        else:
            self._end_opening()

    def _end_opening(self) -> None:
        if self.session and not self.session.is_open:
            return self.fail(self.session.opening_failure(self._open_failure))
        patience = self._state.settings.patience
        self._timer = self._state.worker.call_later(patience, self._give_up)

    def _give_up(self) -> None:
        if self._was_queued:
            return self.fail(self._timed_out(None))
        problem = "the service did not answer within the wait"
        if self._ask and self._ask.failure:
            problem = f"not granted within the wait: {self._ask.failure}"
        elif self._wait_failure:
            problem += f": {self._wait_failure}"
        self.fail(Unavailable(f"acquire {self._want.name!r}: {problem}"))

    def _timed_out(self, refusal: HoldfastError | None) -> Busy:
        message = f"lock {self._want.name!r} was not granted within {self._wait:g} s"
        error = Busy(f"{message} ({refusal})" if refusal else message)
        error.holder = refusal.holder if isinstance(refusal, Busy) else None
        return error
