"""The adapter for Django's connections."""

import contextlib
import importlib
from collections.abc import AsyncIterator
from typing import Any

from ...errors import Invalid
from . import routers
from .adapter import Adapter, Row, Statement, Status, script
from .drivers import Psycopg, blocking_adapter, driver_status


def unwrap(connection: Any) -> Any:
    """Return the thread's connection behind the proxy `django.db.connection`."""
    db = importlib.import_module("django.db")
    if connection is db.connection:
        return db.connections[db.DEFAULT_DB_ALIAS]
    return connection


class Django(Adapter):
    """`django.db.connection`, or a member of `django.db.connections`.

    Like `atomic(durable=True)`, it treats the transaction of a `TestCase` as if
    there were none. The gate's marks are then rolled back with the test.
    """

    reconnects = True

    def __init__(self, connection: Any) -> None:
        connection = unwrap(connection)
        if connection.vendor != "postgresql":
            raise Invalid(f"the database is {connection.vendor}: want PostgreSQL")
        self._connection = connection
        self._transactions = importlib.import_module("django.db.transaction")
        self._atomic: Any = None
        self._watches = contextlib.ExitStack()
        blocks = connection.atomic_blocks
        self.in_test = bool(blocks and getattr(blocks[-1], "_from_testcase", False))

    async def driver(self) -> Any:
        self._connection.ensure_connection()
        return self._connection.connection

    def in_transaction(self) -> bool:
        if self.in_test:
            return False
        if self._connection.in_atomic_block or not self._connection.get_autocommit():
            return True
        return Psycopg(self._connection.connection).in_transaction()

    async def autocommits(self) -> bool:
        return await Psycopg(await self.driver()).autocommits()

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

    async def query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.wrap_database_errors:
            return await Psycopg(await self.driver()).query(sql, *parameters)

    async def call(self, sql: str, token: str) -> None:
        with self._connection.wrap_database_errors:
            await blocking_adapter(await self.driver()).call(sql, token)

    async def first_query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.wrap_database_errors:
            direct = blocking_adapter(await self.driver())
            return await direct.first_query(sql, *parameters)

    async def before_commit(self, statements: list[Statement]) -> None:
        with self._connection.wrap_database_errors:
            await blocking_adapter(await self.driver()).run_script(script(statements))

    def refuse_old_reads(self) -> None:
        routers.watch(self._connection.alias, self._watches)

    async def begin(self) -> None:
        if self._transactions.get_connection(self._connection.alias).connection is not (
            await self.driver()
        ):
            raise Invalid(
                "a transaction needs the calling thread's own connection: "
                "pass django.db.connection, or connections[alias]"
            )
        self._atomic = self._transactions.atomic(using=self._connection.alias)
        self._atomic.__enter__()
        if not self.in_test:
            self._connection.on_commit(self._note_commit)

    def status(self) -> Status:
        if self._connection.closed_in_transaction:
            return Status.LOST
        status = driver_status(self._connection.connection)
        if status is not Status.LOST and self._connection.needs_rollback:
            return Status.FAILED
        return status

    async def commit(self) -> None:
        self._watches.close()
        self._atomic.__exit__(None, None, None)

    async def rollback(self, error: BaseException) -> None:
        self._watches.close()
        self._atomic.__exit__(type(error), error, error.__traceback__)

    def close(self) -> None:
        """Close the connection. Django opens another on demand."""
        self._connection.close()

    def _note_commit(self) -> None:
        self.committed = True
