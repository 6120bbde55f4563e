"""The adapter for Django's connections."""

import contextlib
import importlib
from collections.abc import AsyncIterator
from typing import Any

from ...errors import Invalid
from .adapter import Adapter, Row, Status
from .drivers import Psycopg, driver_status

# What COMMIT would do to a transaction that carries a token.
_IMITATE_COMMIT = (
    "SET CONSTRAINTS ALL IMMEDIATE",
    "SET CONSTRAINTS ALL DEFERRED",
    "SET LOCAL holdfast.token = ''",
    "SET LOCAL holdfast.admitted = ''",
    "SET LOCAL holdfast.deferred = ''",
    "SET LOCAL idle_in_transaction_session_timeout TO DEFAULT",
    "SET LOCAL tcp_user_timeout TO DEFAULT",
    "SET LOCAL lock_timeout TO DEFAULT",
    "SET LOCAL client_min_messages TO DEFAULT",
)


class Django(Adapter):
    """`django.db.connection`, or a member of `django.db.connections`.

    Like `atomic(durable=True)`, it treats the transaction of a `TestCase` as if
    there were none. The gate's marks are then rolled back with the test.
    """

    reconnects = True

    def __init__(self, connection: Any) -> None:
        if connection.vendor != "postgresql":
            raise Invalid(f"the database is {connection.vendor}: want PostgreSQL")
        self._connection = connection
        self._transactions = importlib.import_module("django.db.transaction")
        self._atomic: Any = None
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
        # In a test, a savepoint keeps a refusal from aborting the test's transaction.
        with self._new_atomic() if self.in_test else contextlib.nullcontext():
            yield

    async def query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.wrap_database_errors:
            return await Psycopg(await self.driver()).query(sql, *parameters)

    async def begin(self) -> None:
        if self._transactions.get_connection(self._connection.alias).connection is not (
            await self.driver()
        ):
            raise Invalid(
                "a transaction needs the calling thread's own connection: "
                "pass django.db.connection, or connections[alias]"
            )
        self._atomic = self._new_atomic()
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
        if self.in_test:
            try:
                for statement in _IMITATE_COMMIT:
                    await self.query(statement)
            except BaseException as error:
                await self.rollback(error)
                raise
        self._atomic.__exit__(None, None, None)

    async def rollback(self, error: BaseException) -> None:
        self._atomic.__exit__(type(error), error, error.__traceback__)

    def _new_atomic(self) -> Any:
        return self._transactions.atomic(using=self._connection.alias)

    def _note_commit(self) -> None:
        self.committed = True
