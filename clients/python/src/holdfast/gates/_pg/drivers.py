"""Adapters for the connections of psycopg, psycopg2 and asyncpg."""

import contextlib
import inspect
import types
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from ..._runtime.time import now
from .._sql.adapter import Adapter, Row, Statement, Status, plain_row, pyformat
from . import libpq
from .literals import in_comment, inline, script

# Values of libpq's PGTransactionStatusType.
_IDLE = 0
_ACTIVE = 1
_IN_ERROR = 3
_STATUSES = {_IDLE: Status.ENDED, _IN_ERROR: Status.FAILED}

_CANCEL_SECONDS = 5.0

_HAS_WRITTEN = "SELECT pg_current_xact_id_if_assigned() IS NOT NULL"
# Seconds since the transaction began. If it has written, since the session began.
_AGE = """SELECT extract(epoch FROM clock_timestamp() - CASE
    WHEN pg_current_xact_id_if_assigned() IS NULL THEN now()
    ELSE (SELECT backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid())
    END)::float8"""


class _Driver(Adapter):
    """A driver's own connection."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection

    async def driver(self) -> Any:
        return self._connection

    def status(self) -> Status:
        return driver_status(self._connection)

    def in_transaction(self) -> bool:
        return self.status() in (Status.OPEN, Status.FAILED)

    async def may_have_written(self) -> bool:
        if not is_busy(self._connection):
            with contextlib.suppress(Exception):  # the transaction has failed
                return await self.query(_HAS_WRITTEN) != (False,)
        return True


class Psycopg(_Driver):
    """A blocking connection of psycopg or psycopg2."""

    _previous_autocommit = False

    async def autocommits(self) -> bool:
        return bool(self._connection.autocommit) and not self.in_transaction()

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        previous = await self._swap_autocommit(True)
        try:
            yield
        finally:
            await self._restore_autocommit(previous)

    async def query(self, sql: str, *parameters: str) -> Row | None:
        with self._cursor() as cursor:
            cursor.execute(*pyformat(sql, parameters))
            return plain_row(cursor.fetchone()) if cursor.description else None

    async def call(self, sql: str, *parameters: str) -> None:
        with self._cursor() as cursor:
            cursor.execute(in_comment(sql, *parameters))

    async def before_commit(self, statements: list[Statement]) -> None:
        await self.run_script(script(statements))

    async def run_script(self, sql: str) -> None:
        """Run several statements in the open transaction."""
        with self._cursor() as cursor:
            cursor.execute(sql)

    async def begin(self) -> None:
        # Without autocommit, statements that follow a stray COMMIT can be undone.
        self._previous_autocommit = await self._swap_autocommit(False)

    async def commit(self) -> None:
        try:
            await self._call(self._connection.commit)
        finally:
            await self._restore_autocommit(self._previous_autocommit)

    async def rollback(self, error: BaseException) -> None:
        if not self._connection.closed:
            await self._call(self._connection.rollback)
            await self._restore_autocommit(self._previous_autocommit)

    async def commit_settings(self, started: float) -> bool:
        row = await self.query(_AGE) if self.status() is Status.OPEN else None
        if not row or row[0] is None or row[0] > now() - started:
            return False
        await self._call(self._connection.commit)
        return True

    def _cursor(self) -> Any:
        if hasattr(self._connection, "row_factory"):
            return self._connection.cursor(row_factory=lambda cursor: tuple)
        return self._connection.cursor()

    async def _call(self, method: Any) -> None:
        method()

    async def _set_autocommit(self, value: bool) -> None:
        self._connection.autocommit = value

    async def _swap_autocommit(self, value: bool) -> bool:
        previous = bool(self._connection.autocommit)
        if previous != value:
            await self._set_autocommit(value)
        return previous

    async def _restore_autocommit(self, previous: bool) -> None:
        if self._connection.autocommit != previous:
            with contextlib.suppress(self._connection.Error):  # it may be closed
                await self._set_autocommit(previous)


class Psycopg3(Psycopg):
    """A blocking connection of psycopg 3, where fencing adds no round trip."""

    calls_directly = True
    _before_commit = ""

    async def call(self, sql: str, *parameters: str) -> None:
        await self._send(sql, *parameters)

    async def first_query(self, sql: str, *parameters: str) -> Row | None:
        sql = inline(sql, *parameters)
        if self._connection.pgconn.transaction_status == _IDLE:
            sql = f"{libpq.begin_statement(self._connection)}; {sql}"
        return await self._send(sql)

    async def before_commit(self, statements: list[Statement]) -> None:
        if libpq.can_merge_commit(self._connection):
            self._before_commit = script(statements)
        else:
            await super().before_commit(statements)

    async def run_script(self, sql: str) -> None:
        await self._send(sql)

    async def commit(self) -> None:
        if self._before_commit:
            try:
                await self._send(f"{self._before_commit}; COMMIT")
            except BaseException as error:
                with contextlib.suppress(Exception):  # the first error says more
                    await self.rollback(error)
                raise
        await super().commit()  # it sends nothing if the transaction has ended

    async def _send(self, sql: str, *parameters: str) -> Row | None:
        try:
            results = await self._results(sql, *parameters)
        except BaseException:
            await interrupt(self._connection)
            raise
        return libpq.last_row(self._connection, results)

    async def _results(self, sql: str, *parameters: str) -> Any:
        connection = self._connection
        with connection.lock:
            return connection.wait(libpq.send(connection, sql, *parameters))


class AsyncPsycopg(Psycopg3):
    """An `AsyncConnection` of psycopg."""

    asynchronous = True

    async def query(self, sql: str, *parameters: str) -> Row | None:
        async with self._cursor() as cursor:
            await cursor.execute(*pyformat(sql, parameters))
            return plain_row(await cursor.fetchone()) if cursor.description else None

    async def _results(self, sql: str, *parameters: str) -> Any:
        connection = self._connection
        async with connection.lock:
            return await connection.wait(libpq.send(connection, sql, *parameters))

    async def _call(self, method: Any) -> None:
        await method()

    async def _set_autocommit(self, value: bool) -> None:
        await self._connection.set_autocommit(value)

    async def shut_out(self, is_stray: Callable[[], bool]) -> None:
        await interrupt(self._connection)
        self._connection.pgconn.finish()  # `close` may return it to its pool


class Asyncpg(_Driver):
    """A connection of asyncpg."""

    asynchronous = True
    _transaction: Any = None

    async def autocommits(self) -> bool:
        return not self._connection.is_in_transaction()

    def autocommit(self) -> contextlib.AbstractAsyncContextManager[None]:
        return contextlib.nullcontext()

    async def query(self, sql: str, *parameters: str) -> Row | None:
        if self._connection.is_in_transaction():
            return plain_row(await self._connection.fetchrow(sql, *parameters))
        # A pooler may run a statement on another server connection than it prepared
        # it on, unless both steps are in one transaction.
        async with self._connection.transaction():
            statement = await self._connection.prepare(sql, name="")
            return plain_row(await statement.fetchrow(*parameters))

    async def call(self, sql: str, *parameters: str) -> None:
        # Without parameters, asyncpg prepares nothing.
        await self._connection.execute(in_comment(sql, *parameters))

    async def before_commit(self, statements: list[Statement]) -> None:
        await self._connection.execute(script(statements))

    async def begin(self) -> None:
        self._transaction = self._connection.transaction()
        await self._transaction.start()

    async def commit(self) -> None:
        await self._transaction.commit()

    async def rollback(self, error: BaseException) -> None:
        await self._transaction.rollback()

    async def shut_out(self, is_stray: Callable[[], bool]) -> None:
        await self._connection.close(timeout=_CANCEL_SECONDS)


def driver_adapter(connection: Any) -> Adapter | None:
    """Return the adapter for a driver's connection, or None for anything else."""
    if hasattr(connection, "is_in_transaction"):
        return Asyncpg(connection)
    if not all(hasattr(connection, name) for name in ("autocommit", "info", "cursor")):
        return None
    if callable(connection.autocommit):  # mysqlclient has the same names
        return None
    if inspect.iscoroutinefunction(connection.commit):
        return AsyncPsycopg(connection)
    return blocking_adapter(connection)


def blocking_adapter(connection: Any) -> Psycopg:
    """Return the adapter for a blocking connection of psycopg or psycopg2."""
    return (Psycopg3 if hasattr(connection, "pgconn") else Psycopg)(connection)


def driver_status(connection: Any) -> Status:
    """Describe the transaction of a driver's connection."""
    if hasattr(connection, "is_in_transaction"):
        # A pool takes a closed connection back, and its proxy then raises.
        with contextlib.suppress(Exception):
            if not connection.is_closed():
                return Status.OPEN if connection.is_in_transaction() else Status.ENDED
        return Status.LOST
    if connection.closed:
        return Status.LOST
    info = getattr(connection, "pgconn", None) or connection.info
    return _STATUSES.get(info.transaction_status, Status.OPEN)


def is_busy(connection: Any) -> bool:
    """Report whether psycopg 3 has left a statement running.

    It does so after a signal handler's exception, such as Celery's soft time limit.
    """
    pgconn = getattr(connection, "pgconn", None)
    return pgconn is not None and bool(pgconn.transaction_status == _ACTIVE)


async def interrupt(connection: Any) -> None:
    """Cancel a statement that was left running, and close its connection.

    After closing alone, the statement would continue and keep its row locks.
    """
    with contextlib.suppress(Exception):  # the server may be unreachable
        if not is_busy(connection):
            return
        try:
            if not hasattr(connection, "cancel_safe"):  # before psycopg 3.2
                connection.cancel()
            elif pending := connection.cancel_safe(timeout=_CANCEL_SECONDS):
                await pending
        finally:
            connection.pgconn.finish()


def last_error(connection: Any) -> str:
    """Return the message of the connection's last error, if the driver keeps it."""
    with contextlib.suppress(Exception):
        return str(connection.info.error_message or "").strip().split("\n")[0]
    return ""


@contextlib.contextmanager
def server_warnings(connection: Any) -> Iterator[list[str]]:
    """Collect the warnings that the server sends on a driver's connection."""
    warnings: list[str] = []

    def collect(*arguments: Any) -> None:
        notice = arguments[-1]
        if getattr(notice, "severity_nonlocalized", None) in (None, "WARNING"):
            warnings.append(str(getattr(notice, "message_primary", notice)).strip())

    if hasattr(connection, "add_notice_handler"):
        connection.add_notice_handler(collect)
        try:
            yield warnings
        finally:
            connection.remove_notice_handler(collect)
    elif hasattr(connection, "add_log_listener"):
        connection.add_log_listener(collect)
        try:
            yield warnings
        finally:
            if driver_status(connection) is not Status.LOST:
                connection.remove_log_listener(collect)
    else:
        previous = getattr(connection.notices, "previous", connection.notices)
        # Not a list, which SQLAlchemy would empty.
        collector = types.SimpleNamespace(append=collect, previous=previous)
        connection.notices = collector
        try:
            yield warnings
        finally:
            if connection.notices is collector:  # a pool may have passed it on
                connection.notices = previous
                for warning in warnings:
                    previous.append(warning + "\n")
