"""How a thread, greenlet or task waits for the worker thread."""

import asyncio
import contextlib
import itertools
import math
import operator
import sys
import threading
from collections.abc import Iterable
from typing import Any, Protocol

from .native import Empty, SimpleQueue, on_own_thread, uses_gevent
from .time import now

# A signal handler or an asynchronous exception runs only between two waits if
# it has missed the moment at which the thread blocked.
_MAIN_THREAD_SLICE = 0.1
_OTHER_THREAD_SLICE = 2.0

_is_done = operator.methodcaller("done")
_resolve = operator.methodcaller("set_result", None)


class Signal(Protocol):
    """Wakes one waiter. Any thread may set it, also repeatedly or in advance."""

    def set(self) -> None:
        """Wake the waiter, without blocking."""


class ThreadSignal:
    """Blocks a thread on a bare lock, which an exception cannot leave taken."""

    def __init__(self) -> None:
        self._queue: SimpleQueue[None] = SimpleQueue()

    def set(self) -> None:
        """Wake the waiter."""
        self._queue.put(None)

    def wait(self, timeout: float = math.inf) -> bool:
        """Return True once the signal is set, or False after `timeout` seconds."""
        deadline, step = now() + timeout, min(timeout, _MAIN_THREAD_SLICE)
        while not self._wait(step):
            if (left := deadline - now()) <= 0:
                return False
            on_main = threading.get_ident() == threading.main_thread().ident
            step = min(left, _MAIN_THREAD_SLICE if on_main else _OTHER_THREAD_SLICE)
        return True

    def _wait(self, seconds: float) -> bool:
        try:
            self._queue.get(True, seconds)
        except Empty:
            return False
        return True


class GreenletSignal(ThreadSignal):
    """Blocks a greenlet, while the others of its thread run."""

    def __init__(self, hub: Any) -> None:
        self._hub = hub
        self._event = sys.modules["gevent.event"].Event()

    def set(self) -> None:
        """Wake the waiter."""
        if loop := self._hub.loop:
            loop.run_callback_threadsafe(self._event.set)

    def _wait(self, seconds: float) -> bool:
        return bool(self._event.wait(seconds))


class TaskSignal:
    """Suspends a task until `future` is done."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.future: asyncio.Future[None] = self.loop.create_future()

    def set(self) -> None:
        """Wake the waiter."""
        set_all([self])


def gevent_hub() -> Any:
    """Return this thread's hub if gevent is in use, and otherwise None."""
    if not uses_gevent() or on_own_thread() or sys.is_finalizing():
        return None
    __import__("gevent.event")
    return sys.modules["gevent"].get_hub()


def blocking_signal() -> ThreadSignal:
    """Return a signal for a caller that is not a task."""
    hub = gevent_hub()
    if hub is None or sys.modules["gevent"].getcurrent() is hub:
        return ThreadSignal()  # a hub, as in a signal handler, cannot switch
    return GreenletSignal(hub)


def can_wait() -> bool:
    """Report whether the worker thread can run while this thread waits."""
    return not (sys.is_finalizing() or on_own_thread())


def set_all(signals: Iterable[Signal]) -> None:
    """Set the signals in order, waking each event loop only once."""
    futures: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
    for signal in signals:
        if isinstance(signal, TaskSignal):
            futures.setdefault(signal.loop, []).append(signal.future)
        else:
            signal.set()
    for loop, batch in futures.items():
        # The loop consumes this in C, where no signal handler can cut it short.
        resolving = map(_resolve, itertools.filterfalse(_is_done, batch))
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(list, resolving)
