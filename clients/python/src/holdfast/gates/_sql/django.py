"""The adapter for Django's connections."""

import abc
import contextlib
import importlib
from typing import Any

from ..._transactions import chosen_levels
from ...errors import Invalid
from . import routers
from .adapter import Adapter, Row, Status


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
    # Django's name for the database, and its name in messages.
    vendor: str
    product: str

    def __init__(self, connection: Any) -> None:
        connection = unwrap(connection)
        if connection.vendor != self.vendor:
            raise Invalid(f"the database is {connection.vendor}: want {self.product}")
        self._connection = connection
        self._transactions = importlib.import_module("django.db.transaction")
        self._atomic: Any = None
        self._watches = contextlib.ExitStack()
        blocks = connection.atomic_blocks
        self.in_test = bool(blocks and getattr(blocks[-1], "_from_testcase", False))

    @abc.abstractmethod
    def _adapt(self, driver: Any) -> Adapter:
        """Return the adapter for the driver's connection."""

    async def driver(self) -> Any:
        self._connection.ensure_connection()
        return self._connection.connection

    def in_transaction(self) -> bool:
        if self.in_test:
            return False
        return self._connection.in_atomic_block or not self._connection.get_autocommit()

    async def autocommits(self) -> bool:
        return await self._adapt(await self.driver()).autocommits()

    async def query(self, sql: str, *parameters: str) -> Row | None:
        with self._connection.wrap_database_errors:
            return await self._adapt(await self.driver()).query(sql, *parameters)

    def refuse_old_reads(self) -> None:
        routers.watch(self._connection.alias, self.vendor, self._watches)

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

    async def set_isolation(self, level: str) -> None:
        await super().set_isolation(level)
        chosen_levels[self._atomic] = level

    def status(self) -> Status:
        if self._connection.closed_in_transaction:
            return Status.LOST
        status = self._adapt(self._connection.connection).status()
        if status is not Status.LOST and self._connection.needs_rollback:
            return Status.FAILED
        return status

    def in_savepoint(self) -> bool:
        return self._connection.atomic_blocks[-1] is not self._atomic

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
