"""Two traps of web frameworks. A framework is used only if it is already loaded."""

import asyncio
import contextlib
import sys
import threading
from collections.abc import Iterator

from .._runtime.callbacks import warn_once
from .lease import Hold

_MAX_EXTRA_THREADS = 1000

_waiting_threads: set[threading.Thread] = set()


def check_django_transaction(holds: list[Hold]) -> None:
    """Warn if locks are being released before Django commits their holder's work."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None or sys.modules["django"].VERSION < (4, 1):
        return
    lock = next((h.want.name for h in holds if "shared" not in h.want.fields), None)
    if lock is None or not sys.modules["django.conf"].settings.configured:
        return
    for connection in connections.all(initialized_only=True):
        blocks = connection.atomic_blocks
        if blocks and not getattr(blocks[-1], "_from_testcase", False):
            warn_once(
                f"lock {lock!r} was released inside atomic(), so its next holder can "
                "read data from before the commit: take the lock outside the "
                "transaction, and with ATOMIC_REQUESTS use @non_atomic_requests",
                key="atomic",
            )


@contextlib.contextmanager
def extra_pool_thread() -> Iterator[None]:
    """Let AnyIO's thread pool start another thread while this one waits.

    FastAPI enters a dependency on a pooled thread, and then needs another for the
    handler. If waiters occupied them all, the lock's holder could never continue.
    """
    pool, thread = sys.modules.get("anyio.to_thread"), None
    if pool and len(_waiting_threads) < _MAX_EXTRA_THREADS:
        thread = threading.current_thread()
    loop = getattr(thread, "loop", None)
    if not (pool and thread and loop and type(thread).__module__.startswith("anyio.")):
        yield
        return

    async def resize(change: int) -> None:
        pool.current_default_thread_limiter().total_tokens += change

    def resize_soon(change: int) -> None:
        # This must not wait for the loop, which may be blocked on the same lock.
        with contextlib.suppress(RuntimeError):  # the loop is closed
            asyncio.run_coroutine_threadsafe(resize(change), loop)

    _waiting_threads.add(thread)
    resize_soon(+1)
    try:
        yield
    finally:
        _waiting_threads.discard(thread)
        resize_soon(-1)
