"""The thread that owns a client's state.

Callers never change that state and take no mutex. They post messages, each in one
atomic step, so an exception at any point in a caller leaves the client intact.
"""

import contextlib
import heapq
import itertools
import sys
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from . import native
from .callbacks import warn
from .signals import Signal, TaskSignal, ThreadSignal, can_wait, set_all
from .time import now

TICK_SECONDS = 0.2
_HELPER_EXIT_SECONDS = 0.5


class Stream(Protocol):
    """A non-blocking connection that the worker serves."""

    socket: native.Socket

    def flush(self) -> bool:
        """Write what is buffered. Return whether some of it has to wait."""

    def read(self) -> None:
        """Handle the bytes that have arrived, if any."""


class Owner(Protocol):
    """The state that a worker serves."""

    def is_busy(self) -> bool:
        """Report whether the thread is still needed."""

    def tick(self) -> None:
        """Do what is due. This is called several times a second."""

    def quiet_seconds(self) -> float:
        """Return for how long `tick` has nothing to do, unless a message arrives."""

    def before_sleep(self, skips_ticks: bool) -> None:
        """Prepare for a time in which the worker changes nothing."""

    def after_sleep(self) -> None:
        """Undo `before_sleep`."""

    def before_stop(self) -> None:
        """End the remaining helpers, because the thread is no longer needed."""


class Timer:
    """A function that the worker calls later, unless it is cancelled."""

    __slots__ = ("function",)

    def __init__(self, function: Callable[[], object]) -> None:
        self.function: Callable[[], object] | None = function

    def cancel(self) -> None:
        """Do not call the function."""
        self.function = None


class Worker:
    """Runs posted functions, timers and streams on a thread that exists on demand.

    Only `post`, `post_for`, `enqueue` and `wake` may be called from other threads.
    """

    def __init__(self, owner: Owner) -> None:
        self.streams: list[Stream] = []
        self.lent_streams: list[Stream] = []  # whose input does not wake the worker
        self._owner = owner
        self._inbox: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._timers: list[tuple[float, int, Timer]] = []
        self._timer_numbers = itertools.count()
        self._purge_above = 0
        self._signals: list[Signal] = []
        self._stop_signals: list[Signal] = []
        self._helpers: set[object] = set()
        self._only_thread = native.new_mutex()
        self._doorbell: native.Socket | None = None  # set while the thread runs
        self._sleeping = False
        # Set while it skips ticks, so that no message may be left for the next one.
        self._idle = False

    @property
    def running(self) -> bool:
        """Whether the thread exists, or is about to."""
        return self._doorbell is not None or bool(self._inbox)

    @property
    def has_messages(self) -> bool:
        """Whether messages are waiting for the worker."""
        return bool(self._inbox)

    def enqueue(self, function: Callable[..., object], *args: Any) -> None:
        """Leave a message for the next time that the worker wakes."""
        self._inbox.append((function, args))
        if self._doorbell is None or self._idle or self.lent_streams:
            self.wake()

    def post(self, function: Callable[..., object], *args: Any) -> None:
        """Have the worker call a function soon. Finalizers may use this."""
        self._inbox.append((function, args))
        self.wake()

    def post_for(
        self, waiter: Signal | None, function: Callable[..., object], *args: Any
    ) -> None:
        """Like `post`, but the tasks of one turn of an event loop share a wake-up."""
        self._inbox.append((function, args))
        if self._doorbell and not self._idle and isinstance(waiter, TaskSignal):
            waiter.loop.call_soon(self.wake)
        else:
            self.wake()

    def wake(self) -> None:
        """Make the worker look at its inbox."""
        doorbell = self._doorbell
        if doorbell is None:
            self._start()
        elif self._sleeping or self._idle:
            self._sleeping = False
            try:
                doorbell.send(b"\0")
            except (BlockingIOError, BrokenPipeError, ConnectionResetError):
                pass  # it has been woken already

    def call_later(self, delay: float, function: Callable[[], object]) -> Timer:
        """Call a function after `delay` seconds, if the worker is still running."""
        return self.schedule(delay, Timer(function))

    def schedule(self, delay: float, timer: Timer) -> Timer:
        """Start a timer, which another thread may have made and may cancel."""
        heapq.heappush(self._timers, (now() + delay, next(self._timer_numbers), timer))
        return timer

    def notify(self, signal: Signal) -> None:
        """Set a signal at the end of this turn, together with the others."""
        self._signals.append(signal)

    def notify_when_stopped(self, signal: Signal) -> None:
        """Set a signal as the last act of the thread."""
        self._stop_signals.append(signal)

    def start_helper(self, function: Callable[[], object]) -> None:
        """Run a function that blocks on another thread. Helpers may call this too."""
        key = object()

        def run() -> None:
            try:
                function()
            finally:
                self._helpers.discard(key)

        self._helpers.add(key)
        try:
            native.start_thread(run)
        except RuntimeError:
            self._helpers.discard(key)
            raise

    def _start(self) -> None:
        if not self._inbox or sys.is_finalizing():
            return
        started = ThreadSignal()
        native.start_thread(lambda: self._run(started))
        if can_wait():
            started.wait(1)  # or a burst of callers would each start a thread

    def _run(self, started: Signal) -> None:
        # A message can arrive while the thread is stopping, and several callers
        # can start a thread at once.
        while self._inbox and self._only_thread.acquire(False):
            try:
                bell, self._doorbell = native.socket_pair()
                started.set()
                self._serve(bell)
            except OSError as error:
                warn(f"the client cannot run, and tries again: {error}")
                ThreadSignal().wait(1)
            finally:
                self._doorbell = None
                stop_signals, self._stop_signals = self._stop_signals, []
                self._only_thread.release()
                set_all(stop_signals)
        started.set()

    def _serve(self, bell: native.Socket) -> None:
        next_tick = now() + TICK_SECONDS
        while True:
            self._run_inbox()
            time = now()
            while self._timers and self._timers[0][0] <= time:
                if function := heapq.heappop(self._timers)[2].function:
                    self._call(function)
            quiet = 0.0
            if time >= next_tick:
                next_tick = time + TICK_SECONDS
                self._call(self._owner.tick)
                self._purge_timers()
                quiet = self._owner.quiet_seconds()
            blocked = [s.socket for s in self.streams[:] if self._call(s.flush)]
            skips_ticks = quiet > TICK_SECONDS
            # This comes first, as a woken caller may run at once.
            self._owner.before_sleep(skips_ticks)
            if self._signals:
                signals, self._signals = self._signals, []
                self._call(set_all, signals)
                del signals
            if not self._owner.is_busy() and not self._inbox:
                break
            self._idle = skips_ticks
            wake_at = time + quiet if self._idle else next_tick
            if self._timers:
                wake_at = min(wake_at, self._timers[0][0])
            self._sleep(bell, blocked, wake_at - time)
        self._timers.clear()
        self._owner.before_stop()
        if self._stop_signals:
            self._await_helpers()

    def _run_inbox(self) -> None:
        for _ in range(len(self._inbox)):
            function, args = self._inbox.popleft()
            self._call(function, *args)

    def _sleep(
        self, bell: native.Socket, blocked: list[native.Socket], timeout: float
    ) -> None:
        streams = self.streams[:]
        sockets = [bell, *[stream.socket for stream in streams]]
        self._sleeping = True
        timeout = 0 if self._inbox else max(timeout, 0)
        try:
            ready = native.wait_for_sockets(sockets, blocked, timeout)
        finally:
            self._sleeping = self._idle = False
            self._call(self._owner.after_sleep)
        self._run_inbox()  # a response may be for a call that is in the inbox
        if bell.fileno() in ready:
            with contextlib.suppress(BlockingIOError):
                bell.recv(4096)
        for stream in streams:
            if stream.socket.fileno() in ready:
                self._call(stream.read)

    def _call(self, function: Callable[..., object], *args: Any) -> object:
        try:
            return function(*args)
        except Exception as error:
            warn("an internal error occurred; please report it", error)
            return None

    def _purge_timers(self) -> None:
        """Drop cancelled timers whenever the heap has doubled."""
        if len(self._timers) > self._purge_above:
            self._timers = [entry for entry in self._timers if entry[2].function]
            heapq.heapify(self._timers)
            self._purge_above = 2 * len(self._timers) + 100

    def _await_helpers(self) -> None:
        """Wait for aborted helpers. One that is resolving a name may take longer."""
        deadline = now() + _HELPER_EXIT_SECONDS
        while self._helpers and now() < deadline:
            ThreadSignal().wait(0.001)
