"""The caller's side of a request: it waits, arms the gates, or gives up."""

import asyncio
import inspect
import math
from collections.abc import Callable
from typing import Generic, TypeVar

from ._grant import ArmingWait, Grant, LockSet, Member
from ._runtime.scope import Requester, Scope, current_requester
from ._runtime.signals import Signal, TaskSignal, blocking_signal, can_wait
from ._runtime.time import now
from ._session import nesting
from ._session.frameworks import extra_pool_thread
from ._session.lease import Hold
from ._session.process import ProcessState
from ._session.request import Request
from ._want import Gate, Want
from .errors import Invalid, Unavailable

H = TypeVar("H", Grant, LockSet)

_SHORT_WAIT_SECONDS = 0.1
_RETRY_PAUSE_SECONDS = 0.2


class Acquisition(Generic[H]):
    """One attempt to get a handle.

    Whoever calls `run` must call `abandon` if an exception keeps the handle from
    reaching the application.
    """

    def __init__(
        self,
        state: ProcessState,
        handle: type[H],
        wants: list[Want],
        wait: float,
        scope: Scope | None,
    ) -> None:
        self.held: H | None = None
        self._scope = scope
        self._state = state
        self._handle: type[H] = handle
        self._wants = wants
        self._wait = wait
        self._wait_until = now() + wait
        self._request: Request | None = None
        self._interrupted = False
        # The locks whose holds may be the caller's own.
        self._suspects: dict[Want, list[Hold]] = {}
        self._review_in = math.inf

    def acquire(self) -> H:
        """Like `run`, but abandon the attempt if it fails."""
        try:
            return self.run()
        except BaseException as error:
            self.abandon(error)
            raise

    async def acquire_async(self) -> H:
        """Like `acquire`, without blocking the event loop."""
        try:
            return await self.run_async()
        except BaseException as error:
            await self.abandon_async(error)
            raise

    def run(self) -> H:
        """Acquire, arm and confirm a run, blocking this thread or greenlet."""
        if not can_wait():
            raise Unavailable("a lock cannot be acquired in a finalizer at this point")
        signal = blocking_signal()
        requester = current_requester(None)
        request = self._start(signal, requester)
        if not signal.wait(_SHORT_WAIT_SECONDS):
            with extra_pool_thread():
                while not signal.wait(self._review_in):
                    self._review(requester)
        held = self._take(request, requester)
        for want in self._wants:
            for gate in want.gates:
                with _Arming(held, want, gate, self._arming_wait(gate)) as member:
                    _arm(gate, member)
        if isinstance(held, Grant) and request.holds[0].unconfirmed:
            query = held._query("ConfirmRun", signal := blocking_signal())
            signal.wait()
            held._reply_to(query)
        held.check()
        return held

    async def run_async(self) -> H:
        """Like `run`, without blocking the event loop."""
        signal = TaskSignal()
        requester = current_requester(signal.loop)
        request = self._start(signal, requester)
        while self._suspects and not signal.future.done():
            await asyncio.wait([signal.future], timeout=self._review_in)
            if not signal.future.done():
                self._review(requester)
        await signal.future
        held = self._take(request, requester)
        for want in self._wants:
            for gate in want.gates:
                wait = self._arming_wait(gate)
                with _Arming(held, want, gate, wait) as member:
                    if arm_async := getattr(gate, "arm_async", None):
                        await arm_async(member)
                    else:
                        await _arm_in_executor(gate, member, wait)
        if isinstance(held, Grant) and request.holds[0].unconfirmed:
            query = held._query("ConfirmRun", signal := TaskSignal())
            await signal.future
            held._reply_to(query)
        held.check()
        return held

    def abandon(self, error: BaseException) -> None:
        """Undo the request. After an ordinary error, wait until its locks are free."""
        signal = blocking_signal()
        if self._begin_abandon(signal, error) and can_wait():
            signal.wait(self._state.settings.patience + 1)

    async def abandon_async(self, error: BaseException) -> None:
        """Like `abandon`, without blocking the event loop."""
        if self.held is None or not isinstance(error, Exception):
            self._begin_abandon(None, error)
        elif self._begin_abandon(signal := TaskSignal(), error):
            await signal.future

    def interrupt(self) -> None:
        """Make a wait fail, from any thread."""
        self._interrupted = True
        if request := self._request:
            self._state.worker.post(request.fail, Invalid("the wait was interrupted"))

    def _arming_wait(self, gate: Gate) -> ArmingWait:
        return ArmingWait(
            gate, self._wait_until, lambda: self._interrupted or self._state.closed
        )

    def _begin_abandon(self, signal: Signal | None, error: BaseException) -> bool:
        if self._request is None:
            return False
        self._state.worker.post(self._request.abandon, signal)
        for hold in self._request.holds[:]:
            hold.give_up()  # at once, or the caller's next acquire would seem nested
        return self.held is not None and isinstance(error, Exception)

    def _start(self, signal: Signal, requester: Requester) -> Request:
        request = Request(self._state, self._wants, self._wait, self._scope, signal)
        if self._wait:
            self._check_nesting(request, requester)
        self._request = request
        request.submit()
        if self._interrupted:
            self.interrupt()
        return request

    def _take(self, request: Request, requester: Requester) -> H:
        if request.error:
            try:
                raise request.error
            finally:
                # Its traceback would keep the caller's variables alive.
                request.error = self._request = None
        assert request.session
        for hold in request.holds:
            nesting.assign(hold, requester)
        self.held = self._handle(self._state, request.session, request.holds)
        self.held._take_ownership()
        return self.held

    def _check_nesting(self, request: Request, requester: Requester) -> None:
        """Raise `HeldByYou` if an endless wait would be for the caller's own hold."""
        session = self._state.current
        if session is None:
            return
        for want in self._wants:
            # In this order, a hold that is being adopted is in one list or in both.
            new = self._state.loans.new_holds(want.name)
            listed = session.holds_by_name.get(want.name, [])
            limit = want.fields.get("limit", 1)
            if len(listed) + len(new) < limit:
                continue
            holds = [hold for hold in dict.fromkeys(listed + new) if hold.is_in_use()]
            if len(holds) < limit or session.lease.loss():
                continue
            suspects = [hold for hold in holds if nesting.may_own(hold, requester)]
            if self._wait == math.inf and nesting.is_nested(want, holds, requester):
                # It can join at once, but must not queue behind a writer.
                request.try_only.append(want.name)
            elif len(suspects) >= limit:
                self._suspects[want] = suspects
                self._review_in = min(nesting.REVIEW_SECONDS, self._wait / 2)

    def _review(self, requester: Requester) -> None:
        self._review_in = nesting.REVIEW_SECONDS
        for want, holds in self._suspects.items():
            nesting.review(want, holds, requester, self._wait)


class _Arming:
    """Checks the lease before a gate is armed, and names the gate in its error."""

    def __init__(
        self, held: Grant | LockSet, want: Want, gate: Gate, wait: ArmingWait
    ) -> None:
        self._held = held
        self._name = want.name
        self._gate = gate
        self._wait = wait
        self._member = held[want.name] if isinstance(held, LockSet) else held

    def __enter__(self) -> Member:
        self._held.check()
        self._member._arming_wait = self._wait
        return self._member

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        self._member._arming_wait = None
        if isinstance(error, Exception):
            error.add_note(
                f"while arming {type(self._gate).__name__} for lock {self._name!r}; "
                "the lock was released"
            )


def _arm(gate: Gate, member: Member) -> None:
    arm: Callable[..., object] = gate.arm
    if inspect.isawaitable(arm(member)):
        raise Invalid("a gate's arm method must not be async")


async def _arm_in_executor(gate: Gate, member: Member, wait: ArmingWait) -> None:
    wait.in_executor = True
    while True:
        try:
            return await asyncio.to_thread(_arm, gate, member)
        except Unavailable as error:
            if error is not wait.retry_after:
                raise
        wait.retry_after = None  # its traceback would keep the grant alive
        await asyncio.sleep(_RETRY_PAUSE_SECONDS)
