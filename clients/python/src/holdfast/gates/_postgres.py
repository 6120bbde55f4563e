"""The gate for PostgreSQL."""

import contextlib
import functools
from collections.abc import Iterator
from typing import Any, Generic, TypeVar

from .._grant import LockSet
from .._runtime.time import Duration, seconds
from ..errors import Invalid
from ._fence import Holder, token_of
from ._pg import blocking, errors, foreign, maintenance
from ._pg.connections import Source, adapt
from ._pg.schema import Schema, install_sql
from ._pg.transaction import Transaction, carry_bare, claims_of, running_on

C = TypeVar("C")

_LEVELS = ("read committed", "repeatable read", "serializable")


class PostgresGate:
    """Has PostgreSQL check the token inside COMMIT.

    It needs `install_sql` or `holdfast gate sql install`, and serves every lock.

    Args:
        connect: Where the gate gets a connection to arm itself: Django's
            `connection`, an engine of SQLAlchemy, or a pool of psycopg or asyncpg.
            It may also be a function that returns a new connection, which the gate
            closes, or a context manager that lends one. Either may be asynchronous.
        schema: The schema of the gate's tables.
        idle: The server ends a transaction that is idle for this long. By default
            there is no limit, and the next holder ends a paused transaction.
        pool_wait: Arming raises `Unavailable` if the pool lends no connection for
            this long.
    """

    def __init__(
        self,
        connect: Any,
        *,
        schema: str = "holdfast",
        idle: Duration | None = None,
        pool_wait: Duration = 5,
    ) -> None:
        self._source = Source(connect, seconds("pool_wait", pool_wait, 0.001, 86400))
        if not isinstance(schema, str) or not schema or "\0" in schema:
            raise Invalid(f"schema is {schema!r}: want a name")
        limit = None if idle is None else seconds("idle", idle, 0.001, 86400)
        self._schema = Schema(schema, limit)

    @staticmethod
    def install_sql(schema: str = "holdfast") -> str:
        """Return the statement that installs or upgrades the gate, for a migration.

        It may be repeated, and does not commit. Execute it without parameters.
        """
        return install_sql(schema)

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens, and wait for their commits in progress."""
        work = functools.partial(self._schema.arm, token=token_of(grant))
        blocking.run(self._source.run(work))

    async def arm_async(self, grant: Holder) -> None:
        """Like `arm`, without blocking the event loop."""
        work = functools.partial(self._schema.arm, token=token_of(grant))
        await self._source.run_async(work)

    def fenced(
        self, connection: C, grant: Holder | LockSet, *, isolation: str | None = None
    ) -> "Fenced[C]":
        """Run a `with` or `async with` block in a transaction of `connection`.

        The block ends normally only if the transaction was committed while the
        token, or all of a set's, was current. It must not commit or roll back by
        itself, but may use savepoints. The objects of a session are reloaded first.

        Args:
            connection: A connection or session of Django, SQLAlchemy, psycopg,
                psycopg2 or asyncpg. It must not be in a transaction.
            grant: A grant, a lock set or a token's text.
            isolation: A level such as "serializable", in place of the connection's.
                The block itself is too late to send SET TRANSACTION.
        """
        return Fenced(connection, self, grant, isolation)

    @contextlib.contextmanager
    def transaction(self, grant: Holder | LockSet) -> Iterator[Any]:
        """Like `fenced`, on a blocking connection of the gate. It yields a cursor."""
        transaction = self._new_transaction(grant)  # fails without connecting
        with contextlib.ExitStack() as cleanup:
            adapter = blocking.run(self._source.open(cleanup, limited=False))
            blocking.run(transaction.begin(adapter))
            try:
                with blocking.run(adapter.driver()).cursor() as cursor:
                    yield cursor
            except BaseException as error:
                with errors.refusals():
                    blocking.run(transaction.end(error))
                    raise
            blocking.run(transaction.end(None))

    def carry(self, cursor: Any, grant: Holder | LockSet) -> None:
        """Add the token, or all of a set's, to the transaction of a fenced block.

        `cursor` is the block's connection or session, or one of its cursors.
        Statements write under the token carried last, and COMMIT checks all.

        It also works in a transaction that other code has begun, with weaker
        guarantees than `fenced`. With Django, and with `commit()` of psycopg 3, the
        transaction's end raises a refusal that was caught, and checks the token even
        after a rollback to an earlier savepoint. Elsewhere it logs a warning, once.
        """
        adapter = adapt(_connection_of(cursor), False, self._source.engine)
        driver = blocking.run(adapter.driver())
        if block := running_on(driver):
            blocking.run(block.carry(adapter, self._schema, grant))
        else:
            claims = claims_of(self._schema, grant)
            transaction = blocking.run(carry_bare(adapter, claims))
            foreign.watch(self._source, cursor, driver, transaction, claims)

    async def carry_async(self, connection: Any, grant: Holder | LockSet) -> None:
        """Like `carry`, for an asynchronous fenced block."""
        adapter = adapt(_connection_of(connection), True, self._source.engine)
        block = running_on(await adapter.driver())
        if not block:
            raise Invalid("the connection is not in a fenced block: use gate.fenced")
        await block.carry(adapter, self._schema, grant)

    def in_test(self, connection: Any) -> contextlib.AbstractContextManager[None]:
        """Arm and fence inside a transaction that a test will roll back.

        `connection` is a `Connection` or `AsyncConnection` of SQLAlchemy. Sessions
        must join it with join_transaction_mode="create_savepoint".
        """
        return self._source.in_test(connection)

    @staticmethod
    @contextlib.contextmanager
    def unguarded(connection: Any) -> Iterator[None]:
        """Let the owner of guarded tables write without a token, for maintenance.

        The block joins the blocking connection's transaction, or begins one. The
        permission ends with the block or with that transaction, whichever is first.
        Other sessions stay guarded.
        """
        adapter = adapt(connection, asynchronous=False)
        with blocking.Context(maintenance.unguarded(adapter)):
            yield

    @staticmethod
    def refusals() -> contextlib.AbstractContextManager[None]:
        """Raise `Refused` for the gate's errors in a transaction of your own."""
        return foreign.refusals()

    def _new_transaction(self, grant: Holder | LockSet) -> Transaction:
        return Transaction(self._source, claims_of(self._schema, grant))


class Fenced(Generic[C]):
    """The context manager of `PostgresGate.fenced`. It yields the connection."""

    def __init__(
        self,
        connection: C,
        gate: PostgresGate,
        grant: Holder | LockSet,
        isolation: str | None = None,
    ) -> None:
        if isolation is not None and str(isolation).lower() not in _LEVELS:
            raise Invalid(f"isolation is {isolation!r}: want one of {_LEVELS}")
        self._isolation = isolation
        self._connection = connection
        self._gate = gate
        self._grant = grant
        self._block: Transaction | None = None

    def __enter__(self) -> C:
        return blocking.run(self._enter(asynchronous=False))

    def __exit__(self, *exc_info: Any) -> None:
        blocking.run(self.__aexit__(*exc_info))

    async def __aenter__(self) -> C:
        return await self._enter(asynchronous=True)

    async def __aexit__(self, *exc_info: Any) -> None:
        block, self._block = self._block, None
        assert block
        await block.end(exc_info[1])

    async def _enter(self, asynchronous: bool) -> C:
        if self._block:
            raise Invalid("this transaction is running: call fenced for each block")
        self._block = self._gate._new_transaction(self._grant)
        try:
            engine = self._gate._source.engine
            adapter = adapt(self._connection, asynchronous, engine)
            await self._block.begin(adapter, self._isolation)
        except BaseException:
            self._block = None
            raise
        return self._connection


def _connection_of(target: Any) -> Any:
    """Return a cursor's connection. A named cursor would never run the statement."""
    is_cursor = hasattr(target, "fetchone")
    return getattr(target, "connection", target) if is_cursor else target
