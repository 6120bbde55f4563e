"""Calls the application's function under a lock."""

import inspect
import math
from collections.abc import Awaitable, Callable
from typing import TypeVar, cast

from ._block import Block
from ._config.input import check_function
from ._grant import Grant
from ._rpc.transport import Result
from ._runtime.callbacks import warn
from ._session.reads import get_lock, get_lock_async
from .errors import Busy, Closed, HoldfastError, Invalid

T = TypeVar("T")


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


def run_or_skip(block: Block[Grant], work: Callable[[Grant], object]) -> bool:
    """Return whether the work ran."""
    check_work(work, is_awaited=False)
    started = False
    try:
        with block as grant:
            started = True
            call(work, grant)
    except (Busy, Closed) as error:
        if started or not _is_skip(block, error):
            raise
        if isinstance(error, Busy) and _key(block):
            lookup = get_lock(block._state(), block._wants[0].name)
            _report_skip(block, error, lookup)
        _report_unfinished(block, error)
    return started


async def run_or_skip_async(
    block: Block[Grant], work: Callable[[Grant], Awaitable[object]]
) -> bool:
    """Like `run_or_skip`, for an async function."""
    check_work(work, is_awaited=True)
    started = False
    try:
        async with block as grant:
            started = True
            await call_async(work, grant)
    except (Busy, Closed) as error:
        if started or not _is_skip(block, error):
            raise
        if isinstance(error, Busy) and _key(block):
            lookup = await get_lock_async(block._state(), block._wants[0].name)
            _report_skip(block, error, lookup)
        _report_unfinished(block, error)
    return started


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
