"""The adapter for SQLAlchemy's connections and sessions."""

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any, TypeVar, cast

from ...errors import Invalid
from .adapter import Adapter, Row, Status, plain_row, pyformat
from .drivers import driver_adapter, driver_status

T = TypeVar("T")


class SQLAlchemy(Adapter):
    """A `Connection` or a `Session`, or the asyncio form of either."""

    reconnects = True

    def __init__(self, target: Any) -> None:
        self.asynchronous = hasattr(target, "run_sync")
        self.is_session = hasattr(target, "get_bind")
        self._target = target
        # The blocking object, which an asyncio one wraps.
        self._inner = target
        if self.asynchronous:
            name = "sync_session" if self.is_session else "sync_connection"
            self._inner = getattr(target, name)
        if self._inner is None:
            raise Invalid("the connection is not started: enter it with async with")
        self._transaction: Any = None
        self._driver: Any = None
        self._direct: Adapter | None = None

    async def driver(self) -> Any:
        pooled = await self._run(lambda: self._connection().connection)
        self._driver = pooled.driver_connection
        if not driver_adapter(self._driver):
            raise Invalid(
                f"the engine's driver is {type(self._driver).__module__}: "
                "want psycopg, psycopg2 or asyncpg"
            )
        return self._driver

    def in_transaction(self) -> bool:
        # A session does not commit the transaction of a connection that it joins.
        bind = self._inner.bind if self.is_session else None
        joined = hasattr(bind, "in_transaction") and cast(Any, bind).in_transaction()
        return bool(joined or self._inner.in_transaction())

    async def autocommits(self) -> bool:
        if driver_status(await self.driver()) in (Status.OPEN, Status.FAILED):
            return False
        return bool((await self._run(self._dbapi_connection)).autocommit)

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        # This bypasses SQLAlchemy, whose isolation_level would stay set on a lent
        # connection, and whose statements for asyncpg fail behind a pooler unless
        # they are in a transaction.
        try:
            direct = driver_adapter(await self.driver())
            assert direct
            async with direct.autocommit():
                self._direct = direct
                yield
        finally:
            self._direct = None
            with contextlib.suppress(Exception):  # the first error says more
                await self._run(self._reset)

    async def query(self, sql: str, *parameters: str) -> Row | None:
        def execute() -> Row | None:
            connection = self._connection()
            if connection.dialect.driver == "asyncpg":
                result = connection.exec_driver_sql(sql, parameters)
            else:
                result = connection.exec_driver_sql(*pyformat(sql, parameters))
            return plain_row(result.first()) if result.returns_rows else None

        if self._direct:
            return await self._direct.query(sql, *parameters)
        return await self._run(execute)

    async def call(self, procedure: str, argument: str) -> None:
        assert self._direct
        await self._direct.call(procedure, argument)

    async def begin(self) -> None:
        # As a context manager, it refuses statements once the transaction has ended.
        self._transaction = await self._run(lambda: self._inner.begin().__enter__())

    def status(self) -> Status:
        if self._inner.get_transaction() is not self._transaction:
            return Status.ENDED
        status = driver_status(self._driver) if self._driver else Status.ENDED
        if status is not Status.LOST and not self._transaction.is_active:
            return Status.FAILED
        return status

    async def flush(self) -> None:
        if self.is_session:
            await self._run(self._inner.flush)

    async def commit(self) -> None:
        await self._run(lambda: self._exit(None))

    async def rollback(self, error: BaseException) -> None:
        await self._run(lambda: self._exit(error))

    def _exit(self, error: BaseException | None) -> None:
        try:
            self._transaction.__exit__(error and type(error), error, None)
        finally:
            if self._inner.get_transaction() is self._transaction:
                with contextlib.suppress(Exception):
                    self._inner.rollback()

    def _reset(self) -> None:
        """Tell SQLAlchemy what it has missed while it was bypassed."""
        if self._driver and driver_status(self._driver) is Status.LOST:
            self._connection().invalidate()
        self._inner.rollback()

    def _connection(self) -> Any:
        return self._inner.connection() if self.is_session else self._inner

    def _dbapi_connection(self) -> Any:
        return self._connection().connection.dbapi_connection

    async def _run(self, function: Callable[[], T]) -> T:
        if self.asynchronous:
            return cast(T, await self._target.run_sync(lambda _: function()))
        return function()
