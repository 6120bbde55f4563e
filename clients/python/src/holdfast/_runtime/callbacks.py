"""Runs the application's callbacks and log handlers where they can delay nothing."""

import logging
import threading
from collections.abc import Callable

from .native import process_identity, start_thread, uses_gevent
from .time import now

logger = logging.getLogger("holdfast")

_running: dict[threading.Thread, tuple[int, int]] = {}  # with their process
_warned: set[str] = set()


def run_in_background(callback: Callable[[], object]) -> None:
    """Run a callback on a new thread."""

    def run() -> None:
        try:
            callback()
        except Exception:
            logger.exception("a callback of on_lost failed")
        finally:
            _running.pop(thread, None)

    thread = threading.Thread(target=run, name="holdfast-callback", daemon=True)
    try:
        if uses_gevent():
            start_thread(run)
        else:
            _running[thread] = process_identity()
            thread.start()
    except RuntimeError:  # the interpreter is exiting, or is out of threads
        run()


def warn(message: str, error: BaseException | None = None) -> None:
    """Log from another thread, because a log handler can block."""
    run_in_background(lambda: logger.warning("%s", message, exc_info=error))


def warn_once(message: str) -> None:
    """Log a message once in a process."""
    if message not in _warned:
        _warned.add(message)
        warn(message)


def await_callbacks(timeout: float) -> None:
    """Give the callbacks that are running some time to finish."""
    deadline = now() + timeout
    for thread, process in _running.copy().items():
        if process == process_identity() and thread.is_alive():
            if thread.ident != threading.get_ident():
                thread.join(max(deadline - now(), 0))
