"""Acts on blocking calls that take too long.

All calls share one thread, because starting a thread costs as much as a statement.
"""

import contextlib
from collections.abc import Callable

from ..._runtime.native import new_mutex, original, process_identity, start_thread
from ..._runtime.time import now

_INTERVAL_SECONDS = 0.2
_sleep = original("time", "sleep")


class Silence(ConnectionError):
    """The cause of an error after the client has broken a silent connection."""


class Deadline:
    """After `delay` seconds, repeats `action` on another thread until the block ends.

    The block's end waits for a running action, so that a cancellation cannot reach
    the connection's next statement.
    """

    def __init__(self, delay: float, action: Callable[[], object]) -> None:
        self.due = now() + delay
        self._action = action
        self._acting = new_mutex()
        self._ended = False

    def __enter__(self) -> None:
        global _watchdog
        if _watchdog.process != process_identity():
            _watchdog = _Watchdog()
        _watchdog.add(self)

    def __exit__(self, *exc_info: object) -> None:
        self._ended = True
        with self._acting:
            _watchdog.deadlines.discard(self)

    def act(self) -> None:
        """Repeat the action until the block ends."""
        while True:
            with self._acting, contextlib.suppress(Exception):
                if self._ended:
                    return
                self._action()
            _sleep(_INTERVAL_SECONDS)


class _Watchdog:
    """The deadlines of one process. Its thread stops when it finds none."""

    def __init__(self) -> None:
        self.process = process_identity()
        self.deadlines: set[Deadline] = set()
        self._only_thread = new_mutex()

    def add(self, deadline: Deadline) -> None:
        self.deadlines.add(deadline)
        try:
            if not self._only_thread.locked():
                start_thread(self._run)
        except BaseException:
            self.deadlines.discard(deadline)
            raise

    def _run(self) -> None:
        while self.deadlines and self._only_thread.acquire(False):
            try:
                _sleep(_INTERVAL_SECONDS)
                for deadline in self.deadlines.copy():
                    if deadline.due <= now():
                        start_thread(deadline.act)  # an action may block
                        self.deadlines.discard(deadline)
            finally:
                self._only_thread.release()


_watchdog = _Watchdog()
