"""Connects callers to the private loop: `with`, `async with` and plain calls."""

import asyncio
import concurrent.futures
import contextlib
import inspect
import threading
from collections.abc import Callable
from types import TracebackType
from typing import Any, Generic, TypeVar

from ._grant import Grant, LockSet
from ._lease import Owner
from ._process import ProcessState
from ._request import Request
from ._want import Want
from .errors import Invalid

H = TypeVar("H", Grant, LockSet)


class Block(Generic[H]):
    """Holds a lock or a lock set for the length of a `with` or `async with` block.

    Nothing is acquired before the block is entered. Threads and tasks may share
    one instance.
    """

    def __init__(
        self,
        state: Callable[[], ProcessState],
        handle: type[H],
        wants: list[Want],
        wait: float,
    ) -> None:
        self._state = state
        self._handle: type[H] = handle
        self._wants = wants
        self._wait = wait
        self._entered: list[tuple[Owner, H, _Interrupter | None]] = []

    def __enter__(self) -> H:
        held = self._acquire()
        self._entered.append((_caller(), held, None))
        return held

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        held, _ = self._leave()
        held.release(failed=error is not None)
        _report_loss(held, error)

    async def __aenter__(self) -> H:
        held = await self._acquire_async()
        caller = _caller()
        assert caller.task
        interrupter = _Interrupter(caller.task)
        held._lease.watch(held._holds, lambda: interrupter.wake(held))
        self._entered.append((caller, held, interrupter))
        return held

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        held, interrupter = self._leave()
        interrupted = interrupter is not None and interrupter.stop()
        await held.release_async(failed=error is not None)
        if interrupted and isinstance(error, asyncio.CancelledError):
            if lost := held._lost():
                raise lost from error
        _report_loss(held, error)

    def __bool__(self) -> bool:
        raise Invalid("the lock is not acquired yet: use it in a with statement")

    def _leave(self) -> "tuple[H, _Interrupter | None]":
        caller = _caller()
        entries = list(self._entered)
        # A generator or an ExitStack may leave the block from elsewhere.
        entry = next((e for e in reversed(entries) if e[0] == caller), entries[-1])
        self._entered.remove(entry)
        return entry[1], entry[2]

    def _acquire(self) -> H:
        state = self._state()
        request = Request(state, self._wants, self._wait, _caller(), True)
        held: H | None = None
        try:
            state.runtime.submit(request.run).result()
            held = self._handle(request.session, request.holds)
            self._arm(held)
            return held
        except BaseException as error:
            cleanup = _abandon(state, request, held)
            if held is not None and isinstance(error, Exception):
                cleanup.result()
            raise

    async def _acquire_async(self) -> H:
        state = self._state()
        request = Request(state, self._wants, self._wait, _caller(), False)
        held: H | None = None
        try:
            await asyncio.wrap_future(state.runtime.submit(request.run))
            held = self._handle(request.session, request.holds)
            if any(want.gates for want in self._wants):
                await asyncio.to_thread(self._arm, held)
            held.check()
            return held
        except BaseException as error:
            cleanup = _abandon(state, request, held)
            if held is not None and isinstance(error, Exception):
                await asyncio.wrap_future(cleanup)
            raise

    def _arm(self, held: H) -> None:
        for want in self._wants:
            for gate in want.gates:
                held.check()
                member = held[want.name] if isinstance(held, LockSet) else held
                try:
                    arm: Callable[..., object] = gate.arm
                    if inspect.isawaitable(arm(member)):
                        raise Invalid("a gate's arm method must not be async")
                except Exception as error:
                    error.add_note(
                        f"while arming {type(gate).__name__} for lock {want.name!r}; "
                        "the lock was released"
                    )
                    raise
        held.check()


class _Interrupter:
    """Cancels a task when its lock is lost, in the manner of `asyncio.timeout`."""

    def __init__(self, task: asyncio.Task[Any]) -> None:
        self._task = task
        self._earlier_requests = task.cancelling()
        self._active = True
        self._fired = False

    def wake(self, held: Grant | LockSet) -> None:
        """Report, from any thread, that a hold has ended."""
        if self._active:
            with contextlib.suppress(RuntimeError):  # the task's loop is closed
                self._task.get_loop().call_soon_threadsafe(self._fire, held)

    def stop(self) -> bool:
        """Stop watching. Return whether only the loss has cancelled the task."""
        self._active = False
        return self._fired and self._task.uncancel() <= self._earlier_requests

    def _fire(self, held: Grant | LockSet) -> None:
        if self._active and not self._fired and held._lost():
            self._fired = self._task.cancel()


def _abandon(
    state: ProcessState, request: Request, held: Grant | LockSet | None
) -> concurrent.futures.Future[None]:
    """Undo a request whose caller gets an exception instead of the grant."""
    cleanup = state.runtime.submit(request.abandon)
    if held is not None:
        held._release = cleanup
    return cleanup


def _caller() -> Owner:
    try:
        task = asyncio.current_task()
    except RuntimeError:
        task = None
    return Owner(threading.current_thread(), task)


def _report_loss(held: Grant | LockSet, error: BaseException | None) -> None:
    """Raise a loss, unless another exception is already on its way."""
    if lost := held._lost():
        if error is None:
            raise lost
        if error.args != lost.args:
            error.add_note(str(lost))
