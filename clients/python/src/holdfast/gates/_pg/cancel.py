"""Ends a statement that takes too long, without stopping the other threads.

It is cancelled first, because a broken connection leaves its statement running.
"""

import asyncio
import contextlib
import inspect
import math
import socket
import sys
import time
from collections.abc import AsyncIterator, Callable
from typing import Any

from ..._runtime.native import Socket, start_thread, wait_for_sockets
from ..._runtime.time import now
from ...errors import Refused, Unavailable
from .._sql.watchdog import Deadline, Silence

_GRACE_SECONDS = 2.0  # for the answer that tells a busy server from a silent one
_SHORT_GRACE_SECONDS = 0.5  # for asyncpg without a wait, as a part of the limit
_RESUME_SECONDS = 2.0  # for the statements that follow an answer that was read late
_CANCEL_SECONDS = 300.0  # PgBouncer 1.18 crashes if a pending request is closed
_POLL_SECONDS = 0.01
_SILENCE = "the database has not answered"
_TLS_REQUEST = bytes.fromhex("0000000804d2162f")  # it is answered before any login


@contextlib.asynccontextmanager
async def asyncpg_limit(
    driver: Any, seconds: float, waits: bool
) -> AsyncIterator[None]:
    """Limit a block on a connection of asyncpg, which cancels along with its task."""
    cancel_in = seconds if waits else seconds - _SHORT_GRACE_SECONDS
    limit, silence = asyncio.timeout(cancel_in), None
    try:
        async with asyncio.timeout(seconds + _GRACE_SECONDS if waits else seconds):
            try:
                async with limit:
                    yield
                return
            except TimeoutError:
                if not limit.expired():
                    raise
            await driver.execute("SELECT 1")  # it waits for the cancelled statement
    except Exception:
        if not limit.expired():
            raise
        silence = Silence(_SILENCE)
        with contextlib.suppress(Exception):  # its pool may have taken it back
            driver.terminate()
    cause = silence or "an older commit or the standbys have not finished"
    message = f"the gate was not armed within {seconds:g} s: {cause}"
    raise Refused("undrained", message) from silence


@contextlib.asynccontextmanager
async def psycopg_limit(driver: Any, seconds: float) -> AsyncIterator[None]:
    """Limit a block on any connection of psycopg or psycopg2."""
    interruption = _Interruption(driver)
    try:
        with Deadline(seconds, interruption.advance):
            yield
    except Exception:
        if not interruption.is_broken:
            raise
    finally:
        await interruption.settle()
    if interruption.is_broken:
        message = f"the gate was not armed within {seconds:g} s: {_SILENCE}"
        raise Unavailable(message) from Silence(_SILENCE)


class _Interruption:
    """Cancels a connection's statements until the grace ends, and then breaks it."""

    def __init__(self, driver: Any) -> None:
        self.is_broken = False
        self._driver = driver
        # The driver may close its descriptor, and another file get the number.
        self._socket = Socket(fileno=socket.dup(driver.fileno()))
        self._cancel_at = -math.inf
        self._break_at = math.inf
        self._is_cancelling = False

    def advance(self) -> None:
        """Take the next step. Each commit of a procedure needs its own cancellation."""
        if not self.is_broken and wait_for_sockets([self._socket], [], 0):
            # The database has answered, but the caller's event loop is blocked.
            self._cancel_at = now() + _RESUME_SECONDS
            self._break_at = self._cancel_at + _GRACE_SECONDS
        if now() < self._cancel_at:
            return
        self._break_at = min(self._break_at, now() + _GRACE_SECONDS)
        if now() >= self._break_at:
            self.is_broken = True
            with contextlib.suppress(OSError):  # both ends may be closed already
                self._socket.shutdown(socket.SHUT_RDWR)
        elif not self._is_cancelling:
            self._is_cancelling = True
            start_thread(self._cancel)

    async def settle(self) -> None:
        """Make sure that no cancellation reaches the connection's next statement."""
        try:
            while self._is_cancelling and now() < self._break_at:
                if inspect.iscoroutinefunction(self._driver.commit):
                    await asyncio.sleep(_POLL_SECONDS)
                else:
                    time.sleep(_POLL_SECONDS)
        finally:
            self._socket.close()
            self.is_broken |= self._is_cancelling
            if self.is_broken:
                pgconn = getattr(self._driver, "pgconn", None)
                (pgconn.finish if pgconn else self._driver.close)()

    def _cancel(self) -> None:
        with contextlib.suppress(Exception):
            _cancel_safely(self._driver, self._socket)
            # A request that has failed may still arrive, so it counts as pending.
            self._is_cancelling = False


def _cancel_safely(driver: Any, connected: Socket) -> None:
    """Avoid the `cancel` of a compiled driver, which waits while it holds the GIL."""
    pgconn = getattr(driver, "pgconn", driver)
    module = "psycopg2._psycopg" if pgconn is driver else type(pgconn).__module__
    if hasattr(driver, "cancel_safe"):
        # With a libpq before version 17, that method only calls `cancel`.
        if sys.modules["psycopg"].capabilities.has_cancel_safe():
            if pending := driver.cancel_safe(timeout=_CANCEL_SECONDS):
                asyncio.run(pending)
            return
    if module.endswith("pq_ctypes"):  # it releases the GIL
        pgconn.get_cancel().cancel()
    elif cancel := _libpq_cancel(module):
        cancel(pgconn)
    else:
        # A server that answers another connection will hardly keep `cancel` waiting.
        with contextlib.closing(Socket(connected.family)) as probe:
            probe.settimeout(_GRACE_SECONDS / 2)
            probe.connect(connected.getpeername())
            probe.sendall(_TLS_REQUEST)
            probe.recv(1)
        driver.cancel()


def _libpq_cancel(module: str) -> Callable[[Any], None] | None:
    """Return the cancellation of the libpq that a module links to, if it is visible."""
    try:
        import ctypes

        path = sys.modules[module].__file__
        # PyDLL keeps the GIL, so that no thread frees the connection during the call.
        prepare, libpq = ctypes.PyDLL(path).PQgetCancel, ctypes.CDLL(path)
    except (ImportError, KeyError, AttributeError, OSError):
        return None
    prepare.argtypes = [ctypes.c_void_p]
    prepare.restype = ctypes.c_void_p

    def cancel(pgconn: Any) -> None:
        if request := ctypes.c_void_p(prepare(pgconn.pgconn_ptr)):
            message = ctypes.create_string_buffer(256)
            libpq.PQcancel(request, message, len(message))
            libpq.PQfreeCancel(request)

    return cancel
