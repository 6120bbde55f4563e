"""Adapters for the connections of psycopg, psycopg2 and asyncpg."""

import contextlib
import inspect
import types
from collections.abc import AsyncIterator, Iterator
from typing import Any

from .adapter import Adapter, Row, Status, plain_row, pyformat

# Values of libpq's PGTransactionStatusType.
_IDLE = 0
_IN_ERROR = 3


class Psycopg(Adapter):
    """A blocking connection of psycopg or psycopg2."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._previous_autocommit = False

    async def driver(self) -> Any:
        return self._connection

    def in_transaction(self) -> bool:
        return driver_status(self._connection) in (Status.OPEN, Status.FAILED)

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

    async def begin(self) -> None:
        # Without autocommit, statements that follow a stray COMMIT can be undone.
        self._previous_autocommit = await self._swap_autocommit(False)

    def status(self) -> Status:
        return driver_status(self._connection)

    async def commit(self) -> None:
        try:
            await self._call(self._connection.commit)
        finally:
            await self._restore_autocommit(self._previous_autocommit)

    async def rollback(self, error: BaseException) -> None:
        await self._call(self._connection.rollback)
        await self._restore_autocommit(self._previous_autocommit)

    async def commit_settings(self) -> None:
        """Commit the transaction in which a new connection was set up."""
        await self._call(self._connection.commit)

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
        await self._set_autocommit(value)
        return previous

    async def _restore_autocommit(self, previous: bool) -> None:
        with contextlib.suppress(self._connection.Error):  # it may be closed
            await self._set_autocommit(previous)


class AsyncPsycopg(Psycopg):
    """An `AsyncConnection` of psycopg."""

    asynchronous = True

    async def query(self, sql: str, *parameters: str) -> Row | None:
        async with self._cursor() as cursor:
            await cursor.execute(*pyformat(sql, parameters))
            return plain_row(await cursor.fetchone()) if cursor.description else None

    async def _call(self, method: Any) -> None:
        await method()

    async def _set_autocommit(self, value: bool) -> None:
        await self._connection.set_autocommit(value)


class Asyncpg(Adapter):
    """A connection of asyncpg."""

    asynchronous = True

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._transaction: Any = None

    async def driver(self) -> Any:
        return self._connection

    def in_transaction(self) -> bool:
        return driver_status(self._connection) is Status.OPEN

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

    async def call(self, procedure: str, argument: str) -> None:
        # Without parameters, asyncpg prepares nothing.
        escaped = argument.replace("\\", "\\\\").replace("'", "''")
        await self._connection.execute(f"CALL {procedure}(E'{escaped}')")

    async def begin(self) -> None:
        self._transaction = self._connection.transaction()
        await self._transaction.start()

    def status(self) -> Status:
        return driver_status(self._connection)

    async def commit(self) -> None:
        await self._transaction.commit()

    async def rollback(self, error: BaseException) -> None:
        await self._transaction.rollback()


def driver_adapter(connection: Any) -> Adapter | None:
    """Return the adapter for a driver's connection, or None for anything else."""
    if hasattr(connection, "is_in_transaction"):
        return Asyncpg(connection)
    if not all(hasattr(connection, name) for name in ("autocommit", "info", "cursor")):
        return None
    if inspect.iscoroutinefunction(connection.commit):
        return AsyncPsycopg(connection)
    return Psycopg(connection)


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
    statuses = {_IDLE: Status.ENDED, _IN_ERROR: Status.FAILED}
    return statuses.get(connection.info.transaction_status, Status.OPEN)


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
        # Not a list, which SQLAlchemy would empty.
        collector = types.SimpleNamespace(append=collect)
        previous, connection.notices = connection.notices, collector
        try:
            yield warnings
        finally:
            if connection.notices is collector:  # a pool may have passed it on
                connection.notices = previous
