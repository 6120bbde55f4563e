"""Calls the application's function under a lock."""

import asyncio
import inspect
import math
from collections.abc import Awaitable, Callable
from typing import TypeVar, cast

from ._block import Block
from ._config.input import check_function
from ._grant import Grant
from ._rpc.transport import Result
from ._runtime.callbacks import warn
from ._runtime.signals import blocking_signal
from ._runtime.time import Backoff, now
from ._session.reads import get_lock, get_lock_async
from .errors import Busy, Closed, HoldfastError, Invalid

T = TypeVar("T")

_MAX_PAUSE_SECONDS = 2.0


def check_work(work: Callable[[Grant], object], is_awaited: bool) -> None:
    """Catch a function that would not run, before it uses up a period or a key."""
    if not is_awaited:
        check_function("work", work)
    elif not callable(work):
        raise Invalid(f"work is {work!r:.80}: want an async function")
    if inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise Invalid("work is a generator, whose body would not be run")
    try:
        inspect.signature(work).bind(None)
    except TypeError:
        raise Invalid("work must accept one argument, the grant") from None
    except ValueError:
        pass  # a built-in without a signature


def call(work: Callable[[Grant], T], grant: Grant) -> T:
    """Call a plain function."""
    result = work(grant)
    if inspect.iscoroutine(result):
        raise Invalid("work returned a coroutine, which would not be run")
    return result


async def call_async(work: Callable[[Grant], Awaitable[T]], grant: Grant) -> T:
    """Call a function, and await its result if that is possible."""
    result: object = work(grant)
    return cast(T, await result if inspect.isawaitable(result) else result)


class _Starts:
    """The attempts to start one run.

    If a gate's database is down, the lock and the key go back, so that a replica that
    can reach it is not kept waiting. The next attempt has the rest of the wait.
    """

    def __init__(self, block: Block[Grant]) -> None:
        self.has_started = False
        self._first = block
        self._deadline = now() + block._wait
        self._pauses: Backoff | None = None
        self._outage: Exception | None = None

    def block(self) -> Block[Grant]:
        """Return the block for the next attempt."""
        if self._pauses is None:
            return self._first
        left = max(self._deadline - now(), 0)
        return Block(self._first._state, Grant, self._first._wants, left)

    def pause_after(self, error: Exception) -> float | None:
        """Return the time until the next attempt, or None if the error is final."""
        left, want = self._deadline - now(), self._first._wants[0]
        if self.has_started or not 0 < left < math.inf:
            return None
        checks = [getattr(gate, "_is_outage", None) for gate in want.gates]
        if not any(is_outage(error) for is_outage in checks if is_outage):
            return None
        self._outage = error
        if self._pauses is None:
            self._pauses = Backoff(_MAX_PAUSE_SECONDS)
            cause = " ".join(str(error).split())
            warn(
                f"a gate of lock {want.name!r} cannot be armed: {cause}; "
                "trying again until the wait is over"
            )
        return min(self._pauses.next_pause(), left)

    def check_refusal(self, error: Busy | Closed) -> None:
        """Raise the outage if the wait has ended behind a holder.

        That holder is probably failing in the same way, so this is no skip.
        """
        if self._outage and isinstance(error, Busy):
            raise self._outage


def run_or_skip(block: Block[Grant], work: Callable[[Grant], object]) -> bool:
    """Return whether the work ran."""
    check_work(work, is_awaited=False)
    starts = _Starts(block)
    while True:
        try:
            with starts.block() as grant:
                starts.has_started = True
                call(work, grant)
            return True
        except (Busy, Closed) as error:
            if starts.has_started or not _is_skip(block, error):
                raise
            starts.check_refusal(error)
            if isinstance(error, Busy) and _key(block):
                lookup = get_lock(block._state(), block._wants[0].name)
                _report_skip(block, error, lookup)
            _report_unfinished(block, error)
            return False
        except Exception as error:
            if (pause := starts.pause_after(error)) is None:
                raise
        blocking_signal().wait(pause)


async def run_or_skip_async(
    block: Block[Grant], work: Callable[[Grant], Awaitable[object]]
) -> bool:
    """Like `run_or_skip`, for an async function."""
    check_work(work, is_awaited=True)
    starts = _Starts(block)
    while True:
        try:
            async with starts.block() as grant:
                starts.has_started = True
                await call_async(work, grant)
            return True
        except (Busy, Closed) as error:
            if starts.has_started or not _is_skip(block, error):
                raise
            starts.check_refusal(error)
            if isinstance(error, Busy) and _key(block):
                lookup = await get_lock_async(block._state(), block._wants[0].name)
                _report_skip(block, error, lookup)
            _report_unfinished(block, error)
            return False
        except Exception as error:
            if (pause := starts.pause_after(error)) is None:
                raise
        await asyncio.sleep(pause)


def _is_skip(block: Block[Grant], error: Busy | Closed) -> bool:
    """A lock-delay or a period also refuses a key that nobody has run."""
    return isinstance(error, Busy) or not _key(block) or error.run is not None


def _key(block: Block[Grant]) -> str | None:
    return block._wants[0].fields.get("onceFor")


def _report_skip(block: Block[Grant], error: Busy, lookup: Result) -> None:
    """Warn if a busy lock has kept the caller from work that nobody else does."""
    key = _key(block)
    lock = {} if isinstance(lookup, HoldfastError) else lookup.get("lock", {})
    runs = lock.get("runs", [])
    if any(r["key"] == key and r["outcome"] in ("running", "succeeded") for r in runs):
        return
    if block._wait == math.inf:
        raise error  # only nesting ends an endless wait
    warn(
        f"key {key!r} was skipped, and may never run: {error}; "
        "omit the wait argument to wait for the lock"
    )


def _report_unfinished(block: Block[Grant], error: Busy | Closed) -> None:
    """Warn if a failed or lost run has the key. A retry takes a skip for a success."""
    run = error.run if isinstance(error, Closed) else None
    if run and run.outcome in ("failed", "lost"):
        warn(
            f"key {run.key!r} of lock {block._wants[0].name!r} was skipped although "
            f"its run did not succeed ({run.outcome}); "
            "retry_failed=True would run it again"
        )
