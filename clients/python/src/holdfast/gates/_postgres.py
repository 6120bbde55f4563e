"""The gate for PostgreSQL."""

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any, Generic, TypeVar

from .._grant import LockSet
from .._time import Duration, seconds
from ..errors import Invalid
from ._fence import Holder, token_of
from ._pg import blocking, errors, foreign, maintenance
from ._pg.connections import Source, adapt
from ._pg.schema import Schema
from ._pg.transaction import Transaction, carry, claims_of, is_fenced

C = TypeVar("C")


class PostgresGate:
    """Has PostgreSQL check the token inside COMMIT.

    It needs `holdfast gate sql install`, and serves every lock of that schema.

    Args:
        connect: Where the gate gets a connection to arm itself: Django's
            `connection`, an engine of SQLAlchemy, or a pool of psycopg or asyncpg.
            It may also be a function that returns a new connection, which the gate
            closes, or a context manager that lends one. Either may be asynchronous.
        schema: The schema of the gate's tables.
        idle: The server ends a transaction that is idle for this long, so that
            a paused holder cannot keep rows locked.
    """

    def __init__(
        self, connect: Any, *, schema: str = "holdfast", idle: Duration = 1.5
    ) -> None:
        self._source = Source(connect)
        if not isinstance(schema, str) or not schema or "\0" in schema:
            raise Invalid(f"schema is {schema!r}: want a name")
        self._schema = Schema(schema, seconds("idle", idle, 0.001, 86400))

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens, and wait for their commits in progress."""
        work = functools.partial(self._schema.arm, token=token_of(grant))
        blocking.run(self._source.run(work))

    async def arm_async(self, grant: Holder) -> None:
        """Like `arm`, without blocking the event loop."""
        work = functools.partial(self._schema.arm, token=token_of(grant))
        await self._source.run_async(work)

    def fenced(self, connection: C, grant: Holder | LockSet) -> "Fenced[C]":
        """Run a `with` or `async with` block in a transaction of `connection`.

        The block ends normally only if the transaction was committed while the
        token, or all of a set's, was current. It must not commit or roll back by
        itself, but may use savepoints.

        Args:
            connection: A connection or session of Django, SQLAlchemy, psycopg,
                psycopg2 or asyncpg. It must not be in a transaction.
            grant: A grant, a lock set or a token's text.
        """
        return Fenced(connection, lambda: self._new_transaction(grant))

    @contextlib.contextmanager
    def transaction(self, grant: Holder | LockSet) -> Iterator[Any]:
        """Like `fenced`, on a blocking connection of the gate. It yields a cursor."""
        transaction = self._new_transaction(grant)  # fails without connecting
        with errors.refusals(), blocking.Context(self._source.open()) as adapter:
            with blocking.Context(transaction.run(adapter)):
                with blocking.run(adapter.driver()).cursor() as cursor:
                    yield cursor

    def carry(self, cursor: Any, grant: Holder | LockSet) -> None:
        """Add the token, or all of a set's, to the transaction of a fenced block.

        `cursor` is the block's connection or session, or one of its cursors.
        Statements write under the token carried last, and COMMIT checks all.

        It also works in a transaction that other code has begun, with weaker
        guarantees than `fenced`. With Django, and with `commit()` of psycopg 3, the
        transaction's end raises a refusal that was caught, and checks the token even
        after a rollback to an earlier savepoint. Elsewhere it logs a warning, once.
        """
        adapter = adapt(_connection_of(cursor), asynchronous=False)
        transaction, claims = blocking.run(carry(adapter, self._schema, grant))
        driver = blocking.run(adapter.driver())
        if not is_fenced(driver):
            foreign.watch(self._source, cursor, driver, transaction, claims)

    async def carry_async(self, connection: Any, grant: Holder | LockSet) -> None:
        """Like `carry`, for an asynchronous fenced block."""
        adapter = adapt(_connection_of(connection), asynchronous=True)
        if not is_fenced(await adapter.driver()):
            raise Invalid("the connection is not in a fenced block: use gate.fenced")
        await carry(adapter, self._schema, grant)

    @staticmethod
    @contextlib.contextmanager
    def unguarded(connection: Any) -> Iterator[None]:
        """Let the owner of guarded tables write without a token, for maintenance.

        The block joins the blocking connection's transaction, or begins one, and
        must not commit. Other sessions never see the guards turned off: their
        writes to these tables wait until the transaction ends.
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

    def __init__(self, connection: C, new: Callable[[], Transaction]) -> None:
        self._connection = connection
        self._new = new
        self._block: contextlib.AbstractAsyncContextManager[None] | None = None

    def __enter__(self) -> C:
        return blocking.run(self._enter(asynchronous=False))

    def __exit__(self, *exc_info: Any) -> None:
        blocking.run(self.__aexit__(*exc_info))

    async def __aenter__(self) -> C:
        return await self._enter(asynchronous=True)

    async def __aexit__(self, *exc_info: Any) -> None:
        block, self._block = self._block, None
        assert block
        await block.__aexit__(*exc_info)

    async def _enter(self, asynchronous: bool) -> C:
        if self._block:
            raise Invalid("this transaction is running: call fenced for each block")
        self._block = self._new().run(adapt(self._connection, asynchronous))
        try:
            await self._block.__aenter__()
        except BaseException:
            self._block = None
            raise
        return self._connection


def _connection_of(target: Any) -> Any:
    """Return a cursor's connection. A named cursor would never run the statement."""
    is_cursor = hasattr(target, "fetchone")
    return getattr(target, "connection", target) if is_cursor else target
