"""The adapters for Django and SQLAlchemy on PostgreSQL."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from .._sql.adapter import Adapter, Row, Statement, Status
from .._sql.connections import Dialect
from .._sql.django import Django
from .._sql.sqlalchemy import SQLAlchemy
from .drivers import Psycopg, blocking_adapter, driver_adapter, driver_status
from .errors import from_database
from .literals import script


class _Django(Django):
    vendor = "postgresql"
    product = "PostgreSQL"

    def _adapt(self, driver: Any) -> Adapter:
        return Psycopg(driver)

    def in_transaction(self) -> bool:
        if self.in_test:
            return False
        if super().in_transaction():
            return True
        return Psycopg(self._connection.connection).in_transaction()

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        if not self.in_test:
            yield
            return
        # A savepoint keeps a refusal from aborting the test's transaction. That of
        # atomic() would count in assertNumQueries.
        await self.query("SAVEPOINT holdfast")
        try:
            yield
        except BaseException:
            await self.query("ROLLBACK TO holdfast")
            raise
        finally:
            await self.query("RELEASE holdfast")

    async def call(self, sql: str, *parameters: str) -> None:
        with self._connection.wrap_database_errors:
            await blocking_adapter(await self.driver()).call(sql, *parameters)

    async def first_query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.wrap_database_errors:
            direct = blocking_adapter(await self.driver())
            return await direct.first_query(sql, *parameters)

    async def before_commit(self, statements: list[Statement]) -> None:
        with self._connection.wrap_database_errors:
            await blocking_adapter(await self.driver()).run_script(script(statements))


class _SQLAlchemy(SQLAlchemy):
    drivers = "psycopg, psycopg2 or asyncpg"

    def _adapt(self, driver: Any) -> Adapter | None:
        return driver_adapter(driver)

    def _driver_status(self) -> Status:
        return driver_status(self._driver)

    def _is_failed_prepare(self, error: BaseException) -> bool:
        return bool(self.is_session and self._inner.twophase and from_database(error))

    async def autocommits(self) -> bool:
        if driver_status(await self.driver()) in (Status.OPEN, Status.FAILED):
            return False
        return bool((await self._run(self._dbapi_connection)).autocommit)


POSTGRES = Dialect(
    _Django,
    _SQLAlchemy,
    driver_adapter,
    drivers="psycopg or asyncpg",
    sources="an engine, a pool, or a function such as lambda: psycopg.connect(dsn)",
)
