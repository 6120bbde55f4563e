"""A run-once call, which returns only if its key's work has succeeded.

Its first request waits behind other keys, and is refused once its own key is running.
Only a second request awaits that run, so the call knows that it must not take over.
"""

import contextlib
import copy
import math
import os
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar

from ._block import Block
from ._grant import Grant
from ._info import Run
from ._runtime.callbacks import warn
from ._runtime.scope import Stack
from ._runtime.time import now
from ._session.lease import Hold
from ._session.states import States
from ._work import call, call_async, check_work
from .errors import Busy, Closed, HeldByYou

Refusal = Busy | Closed

# The holds whose work has called this code, or has started its task.
_enclosing: ContextVar[tuple[Hold, ...]] = ContextVar("holdfast_jobs", default=())


class OnceCall:
    """One call of `run_once_for`. Threads and tasks share its decisions."""

    def __init__(
        self, block: Block[Grant], states: States, has_wait: bool, skip_running: bool
    ) -> None:
        self._states = states
        self._block = block
        self._want = block._wants[0]
        self._key: str = self._want.fields["onceFor"]
        self._retries = "retryFailed" in self._want.fields
        self._has_wait = has_wait
        self._skips_running = skip_running or block._wait == 0
        self._wait_until = now() + block._wait

    def run(self, work: Callable[[Grant], object]) -> bool:
        """Return whether the work ran here."""
        check_work(work, is_awaited=False)
        self._check_nesting(blocks_thread=True)
        first = _run(self._block, work)
        if first is None:
            return True
        block = self._second_request(first)
        last = first if block is None else _run(block, work)
        if last is None:
            return True
        self._raise_unless_skipped(first, last)
        return False

    async def run_async(self, work: Callable[[Grant], Awaitable[object]]) -> bool:
        """Like `run`, for an async function."""
        check_work(work, is_awaited=True)
        self._check_nesting(blocks_thread=False)
        first = await _run_async(self._block, work)
        if first is None:
            return True
        block = self._second_request(first)
        last = first if block is None else await _run_async(block, work)
        if last is None:
            return True
        self._raise_unless_skipped(first, last)
        return False

    def _check_nesting(self, blocks_thread: bool) -> None:
        """Raise `HeldByYou` inside the key's own work, which cannot end first."""
        started_for = os.getenv("HOLDFAST_LOCK"), os.getenv("HOLDFAST_ONCE_FOR")
        if started_for == (self._want.name, self._key):
            error = HeldByYou(
                f"'holdfast run' started this process for {self._subject()}, and "
                "locks are not reentrant: remove one of the two calls"
            )
            error.lock = self._want.name
            raise error
        for hold in self._holds_of_lock():
            if hold.want.fields.get("onceFor") != self._key or not hold.is_in_use():
                continue
            stack = Stack(blocks_thread)
            if hold in _enclosing.get() or stack.encloses(hold.scope, certainly=True):
                error = HeldByYou(
                    f"{self._subject()} is being run by the code that is asking for "
                    "it: locks are not reentrant"
                )
                error.lock = self._want.name
                raise error

    def _holds_of_lock(self) -> Iterator[Hold]:
        for state in self._states.in_use():
            if session := state.current:
                yield from session.holds.find(self._want.name, None)

    def _second_request(self, refusal: Refusal) -> Block[Grant] | None:
        """Return a request that learns more about the key, if that is needed."""
        if isinstance(refusal, Busy):
            # These refusals say nothing about the key.
            is_silent = self._retries or isinstance(refusal, HeldByYou)
            return self._plain_try() if is_silent else None
        run = refusal.run
        if run is None or run.outcome != "running":
            return None
        left = self._wait_until - now()
        if self._skips_running or not self._has_wait or left <= 0:
            return None
        warn(
            f"waiting for the outcome of {self._subject()}, which {_runner(run)} is "
            "running; a scheduler should pass skip_running=True"
        )
        want = copy.copy(self._want)
        want.awaited_run = run
        return Block(self._block._state, Grant, [want], left)

    def _plain_try(self) -> Block[Grant]:
        """Return a request that any run of the key refuses."""
        want = copy.copy(self._want)
        want.fields = {k: v for k, v in want.fields.items() if k != "retryFailed"}
        return Block(self._block._state, Grant, [want], 0)

    def _raise_unless_skipped(self, first: Refusal, last: Refusal) -> None:
        run = last.run
        if run is None:
            if first.run is None:
                raise _not_done(first)
            last.run = first.run
            raise last
        if run.outcome == "succeeded":
            return
        if run.outcome == "running":
            if not self._skips_running:
                raise self._still_running(run)
        elif isinstance(first, Busy):  # it would have retried, if it had got the lock
            first.run = run
            raise _not_done(first)
        else:
            raise _not_done(last, ": retry_failed=True would run it again")

    def _still_running(self, run: Run) -> Busy:
        wait = self._block._wait
        if wait == math.inf:
            advice = "pass a wait to await its outcome, or skip_running=True to skip it"
        else:
            advice = f"the wait of {wait:g} s is over"
        error = Busy(f"{self._subject()} is being run by {_runner(run)}: {advice}")
        error.lock = self._want.name
        error.run = run
        return error

    def _subject(self) -> str:
        return f"key {self._key!r} of lock {self._want.name!r}"


def _not_done(refusal: Refusal, advice: str = "") -> Refusal:
    refusal.args = (f"{refusal}; the work is not done{advice}", *refusal.args[1:])
    return refusal


def _runner(run: Run) -> str:
    return f"{run.label!r} on {run.host!r}"


@contextlib.contextmanager
def _inside(grant: Grant) -> Iterator[None]:
    token = _enclosing.set((*_enclosing.get()[-15:], grant._holds[0]))
    try:
        yield
    finally:
        # The garbage collector closes an abandoned coroutine in another context.
        with contextlib.suppress(ValueError):
            _enclosing.reset(token)


def _accept_return(grant: Grant) -> None:
    """Count the work as done, unless it has released its own grant as failed."""
    if grant._has_failed:
        name = grant._holds[0].want.name
        error = Closed(f"the work has released lock {name!r} as failed")
        error.lock = name
        raise error
    grant._has_returned = True


def _run(block: Block[Grant], work: Callable[[Grant], object]) -> Refusal | None:
    """Run the work, or return the refusal that keeps it from starting."""
    has_started = False
    try:
        with block as grant, _inside(grant):
            has_started = True
            call(work, grant)
            _accept_return(grant)
    except (Busy, Closed) as error:
        if has_started:
            raise
        return error.with_traceback(None)  # it would keep the caller's frames alive
    return None


async def _run_async(
    block: Block[Grant], work: Callable[[Grant], Awaitable[object]]
) -> Refusal | None:
    has_started = False
    try:
        async with block as grant:
            has_started = True
            with _inside(grant):
                await call_async(work, grant)
            _accept_return(grant)
    except (Busy, Closed) as error:
        if has_started:
            raise
        return error.with_traceback(None)
    return None
