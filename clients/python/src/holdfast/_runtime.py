"""The private event loop, and its protection against forks."""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import logging
import os
import selectors
import sys
import threading
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, TypeVar

from .errors import Invalid

T = TypeVar("T")

logger = logging.getLogger("holdfast")
_forks = 0


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def process_identity() -> tuple[int, int]:
    """Return a value that differs in every descendant of this process.

    The PID catches forks from C, and the counter catches a reused PID.
    """
    return os.getpid(), _forks


def refuse_green_threads() -> None:
    """Raise `Invalid` if renewal could not have a real thread."""
    for library, module, probe in (
        ("gevent", "gevent.monkey", "is_module_patched"),
        ("eventlet", "eventlet.patcher", "is_monkey_patched"),
    ):
        patched = getattr(sys.modules.get(module), probe, None)
        if patched and any(map(patched, ("socket", "select", "thread", "threading"))):
            raise Invalid(
                f"{library} has patched the standard library, so busy code would "
                "stop the renewal of locks: use real threads or asyncio"
            )


def run_callbacks(callbacks: Iterable[Callable[[], object]]) -> None:
    """Run the application's code on a new thread, where it cannot delay renewal."""

    def run() -> None:
        for callback in callbacks:
            try:
                callback()
            except Exception:
                logger.exception("a callback of on_lost failed")

    try:
        threading.Thread(target=run, name="holdfast-callback", daemon=True).start()
    except RuntimeError:  # the interpreter is exiting, or is out of threads
        run()


def warn(message: str) -> None:
    """Log from another thread, because a log handler can block."""
    run_callbacks([lambda: logger.warning("%s", message)])


def await_cleanup(future: concurrent.futures.Future[None], patience: float) -> None:
    """Wait for a release or a close, which gives up by itself within `2 * patience`.

    The limit is for a caller in a signal handler: the code that it interrupted
    may hold a mutex that the loop needs.
    """
    with contextlib.suppress(TimeoutError):
        future.result(2 * patience + 1)


class Runtime:
    """An event loop on a daemon thread that exists only while it has work."""

    def __init__(self, on_idle: Callable[[], None]) -> None:
        self._on_idle = on_idle
        # Reentrant, because a signal handler may release a lock.
        self._mutex = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._jobs = 0
        self._tasks: set[asyncio.Task[Any]] = set()

    @property
    def running(self) -> bool:
        """Whether the loop has work."""
        return self._loop is not None

    def submit(
        self, work: Callable[[], Coroutine[Any, Any, T]]
    ) -> concurrent.futures.Future[T]:
        """Start `work` from any thread. Cancelling the future does not stop it."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        async def run() -> None:
            try:
                future.set_result(await work())
            except Exception as error:
                future.set_exception(error)

        with self._mutex:
            loop = self._loop or self._start()
            self._jobs += 1
            # A session must not keep its first caller's context variables alive.
            context = contextvars.Context()
            loop.call_soon_threadsafe(lambda: self._track(run()), context=context)
        return future

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task from within the loop."""
        with self._mutex:
            self._jobs += 1
        return self._track(work)

    def call(self, function: Callable[[], object]) -> None:
        """Schedule a function if the loop runs. Finalizers may call this."""
        if loop := self._loop:
            try:
                loop.call_soon_threadsafe(function)
            except RuntimeError:
                pass  # the loop has just stopped, so nothing is left to act on

    def _track(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._finished)
        return task

    def _finished(self, task: asyncio.Task[Any]) -> None:
        self._tasks.remove(task)
        with self._mutex:
            self._jobs -= 1
            if self._jobs == 0:
                self._on_idle()
                self._loop = None
                task.get_loop().stop()

    def _start(self) -> asyncio.AbstractEventLoop:
        refuse_green_threads()
        # An epoll set is shared with forked children, and a child that closed
        # an inherited connection would remove it from the parent's set.
        selector = getattr(selectors, "PollSelector", selectors.SelectSelector)
        loop = asyncio.SelectorEventLoop(selector())
        threading.Thread(
            target=self._run, args=(loop,), name="holdfast", daemon=True
        ).start()
        self._loop = loop
        return loop

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.run_forever()
        loop.run_until_complete(asyncio.sleep(0))  # lets aborted connections close
        loop.close()
