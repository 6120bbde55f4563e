"""The adapter for the connections of mysqlclient and PyMySQL."""

import contextlib
import errno
import functools
import inspect
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from ..._arming.attempt import Attempt, silence
from ..._runtime.time import now
from ...errors import HoldfastError
from .._sql.adapter import Adapter, Row, Status, plain_row, pyformat
from .._sql.watchdog import Deadline
from . import errors

_IN_TRANSACTION = 1  # a status flag of the protocol
_SILENCE_SECONDS = 10.0


class Driver(Adapter):
    """A driver's own connection. Only the server knows its transaction's state."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._previous_autocommit = False
        self._is_broken = False

    async def driver(self) -> Any:
        return self._connection

    def in_transaction(self) -> bool:
        # MySQL has no variable for this, but refuses the statement in a transaction.
        try:
            self._connection.query("SET TRANSACTION READ ONLY")
        except Exception as error:
            if errors.number(error) == errors.IN_TRANSACTION:
                return True
            raise
        self._connection.rollback()  # discards the setting
        return False

    @contextlib.contextmanager
    def limit_silence(self, attempt: Attempt) -> Iterator[None]:
        deadline = now() + _SILENCE_SECONDS
        try:
            with time_limit(self._connection, _SILENCE_SECONDS):
                yield
        except Exception as error:
            if now() >= deadline and errors.is_outage(error):
                attempt.report(silence(error))
            raise

    async def autocommits(self) -> bool:
        return bool(self._connection.get_autocommit())

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        # The gate's statements end their own transactions, so the mode can stay.
        with discarding(lambda: _shut_down(_descriptor(self._connection))):
            yield

    async def query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.cursor() as cursor:
            cursor.execute(*pyformat(sql, parameters))
            return plain_row(cursor.fetchone()) if cursor.description else None

    async def begin(self) -> None:
        # With BEGIN, the statements after a deadlock would commit by themselves.
        self._previous_autocommit = await self.autocommits()
        self._connection.autocommit(False)

    def status(self) -> Status:
        is_open = self._connection.open and not self._is_broken
        return Status.OPEN if is_open else Status.LOST

    async def may_have_written(self) -> bool:
        # Only a user with PROCESS can list transactions. But the binary log takes
        # part in one from its first write, and a savepoint counts the participants.
        (is_logged,) = await self.query("SELECT @@log_bin AND @@sql_log_bin") or ()
        if int(is_logged):
            before = await self._savepoints()
            await self.query("SAVEPOINT holdfast_probe")
            return await self._savepoints() - before > 1
        # PyMySQL updates these flags only after a statement that returns no rows.
        # mysqlclient has none, and a rollback in silence could lose its work.
        flags = getattr(self._connection, "server_status", _IN_TRANSACTION)
        return bool(flags & _IN_TRANSACTION)

    async def _savepoints(self) -> int:
        row = await self.query("SHOW SESSION STATUS LIKE 'Handler_savepoint'") or ()
        return int(row[1])

    async def commit(self) -> None:
        try:
            self._connection.commit()
        except BaseException as error:
            with contextlib.suppress(Exception):  # the first error says more
                await self.rollback(error)
            raise
        with contextlib.suppress(self._connection.Error):  # it may be closed
            self._connection.autocommit(self._previous_autocommit)

    async def rollback(self, error: BaseException) -> None:
        self._is_broken = True
        async with self.autocommit():
            self._connection.rollback()  # first, because turning autocommit on commits
            self._connection.autocommit(self._previous_autocommit)
        self._is_broken = False


def driver_adapter(connection: Any) -> Driver | None:
    """Return the adapter for a driver's connection, or None for anything else."""
    if not all(hasattr(connection, name) for name in ("get_autocommit", "open")):
        return None
    is_asynchronous = inspect.iscoroutinefunction(connection.commit)
    return None if is_asynchronous else Driver(connection)


def is_lost(connection: Any) -> bool:
    """Ask the server, because mysqlclient calls a killed connection open."""
    try:
        connection.query("DO 0")
    except Exception as error:
        return errors.number(error) != errors.UNREAD_ROWS
    return False


def release_block(connection: Any, statement: str) -> None:
    """Leave the tokens of a block that is rolled back, or else end the connection."""
    with contextlib.suppress(Exception):  # the block's own error says more
        try:
            connection.query(statement)
        except BaseException as error:
            # Without a gate, or the right to use it, nothing has joined.
            if not errors.lacks_procedure(error, "holdfast_release"):
                _shut_down(_descriptor(connection))
            raise


def stop_reconnecting(connection: Any) -> None:
    """Undo an earlier ping(True) of mysqlclient.

    It would replace a killed connection with one in autocommit mode, where the rest
    of a stale block would commit. PyMySQL keeps the mode.
    """
    if not _is_pymysql(connection):
        connection.ping()


@contextlib.contextmanager
def discarding(discard: Callable[[], object]) -> Iterator[None]:
    """Call `discard` after an error that may have left a transaction open."""
    try:
        yield
    except HoldfastError:  # a procedure has ended in an orderly way
        raise
    except BaseException:
        with contextlib.suppress(Exception):  # the first error says more
            discard()
        raise


@contextlib.contextmanager
def time_limit(connection: Any, seconds: float) -> Iterator[None]:
    """Break the connection if the block takes too long. Neither driver can cancel."""
    with contextlib.ExitStack() as cleanup:
        if (copy := _copy_descriptor(connection)) is not None:
            cleanup.callback(socket.close, copy)
            action = functools.partial(_shut_down, copy)
            cleanup.enter_context(Deadline(seconds, action))
        yield


def _copy_descriptor(connection: Any) -> int | None:
    """Return a copy, because the driver may close its own and another file get it.

    A closed connection has none, and the driver reports that at its next use.
    """
    try:
        return socket.dup(_descriptor(connection)) if connection.open else None
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return None


def _is_pymysql(connection: Any) -> bool:
    return hasattr(connection, "_sock")


def _descriptor(connection: Any) -> int:
    if _is_pymysql(connection):
        return int(connection._sock.fileno())
    # mysqlclient keeps the number of a closed socket, which another file may now have.
    if connection.errno() in errors.DISCONNECTED:
        raise OSError(errno.EBADF, "the connection is closed")
    return int(connection.fileno())


def _shut_down(descriptor: int) -> None:
    with socket.socket(fileno=socket.dup(descriptor)) as copy:
        copy.shutdown(socket.SHUT_RDWR)
