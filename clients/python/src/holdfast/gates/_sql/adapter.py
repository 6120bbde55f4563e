"""What the gate needs from a connection, whichever library provides it."""

import abc
import enum
import functools
import re
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from typing import Any

from ..._arming.attempt import Attempt

Row = tuple[Any, ...]
# SQL with the placeholders $1 to $9, followed by their values.
Statement = tuple[str, ...]

# By the name that Django or SQLAlchemy has for the database.
IS_REPLICA = {
    "postgresql": "SELECT pg_is_in_recovery()",
    "mysql": "SELECT CONCAT(@@read_only) NOT IN ('0', 'OFF')",
}
IS_REPLICA["mariadb"] = IS_REPLICA["mysql"]


class Status(enum.Enum):
    """What has become of the transaction that `Adapter.begin` started."""

    OPEN = enum.auto()
    FAILED = enum.auto()  # it can only be rolled back
    ENDED = enum.auto()  # other code has committed it or rolled it back
    LOST = enum.auto()  # the connection is closed


class Adapter(abc.ABC):
    """A connection or a session of one library."""

    asynchronous = False
    # Whether the library replaces a closed connection by itself.
    reconnects = False
    # Whether `call` works outside `autocommit`.
    calls_directly = False
    # Whether a test framework's transaction encloses everything that the gate does.
    in_test = False
    # Set by an adapter whose `commit` runs the application's hooks after COMMIT.
    committed = False
    # Set if a hook could make the transaction fail between its last check and COMMIT.
    has_late_hooks = False

    @abc.abstractmethod
    async def driver(self) -> Any:
        """Return the underlying connection of the database's driver."""

    @abc.abstractmethod
    def in_transaction(self) -> bool:
        """Report whether a transaction is open, even if BEGIN is not sent yet."""

    def limit_silence(self, attempt: Attempt) -> AbstractContextManager[None]:
        """Limit a call of `in_transaction`, if that asks the server."""
        return nullcontext()

    @abc.abstractmethod
    async def autocommits(self) -> bool:
        """Report whether the next statement would commit by itself."""

    @abc.abstractmethod
    def autocommit(self) -> AbstractAsyncContextManager[None]:
        """Run statements outside any transaction. None may be open."""

    @abc.abstractmethod
    async def query(self, sql: str, *parameters: str) -> Row | None:
        """Run a statement with the placeholders $1 to $9, and return its first row."""

    async def call(self, sql: str, *parameters: str) -> None:
        """Call a procedure that commits. No transaction may be open."""
        await self.query(sql, *parameters)

    async def first_query(self, sql: str, *parameters: str) -> Row | None:
        """Like `query`, but it may share BEGIN's round trip. Columns must be text."""
        return await self.query(sql, *parameters)

    async def before_commit(self, statements: list[Statement]) -> None:
        """Run the transaction's last statements, now or together with COMMIT."""
        for statement in statements:
            await self.query(*statement)

    @abc.abstractmethod
    async def begin(self) -> None:
        """Start the outermost transaction, in the library's own way."""

    async def set_isolation(self, level: str) -> None:
        """Choose the level of the transaction that `begin` has just started."""
        await self.query(f"SET TRANSACTION ISOLATION LEVEL {level}")

    @abc.abstractmethod
    def status(self) -> Status:
        """Describe the transaction, as far as that is known without a query."""

    async def may_have_written(self) -> bool:
        """Report whether rolling back the open transaction could lose anything."""
        return True

    def in_savepoint(self) -> bool:
        """Report whether the block is inside a nested transaction of the library."""
        return False

    async def flush(self) -> None:
        """Send the writes that the library has buffered."""

    def has_buffered_writes(self) -> bool:
        """Report whether `flush` has anything to send."""
        return False

    async def refresh(self) -> None:
        """Reload the rows that the library has cached."""

    def refuse_old_reads(self) -> None:
        """Refuse data that `refresh` cannot renew, until the transaction ends."""

    async def shut_out(self, is_stray: Callable[[], bool]) -> None:
        """Stop the statements of the tasks that have outlived a failed block.

        `is_stray` reports whether one of them is calling.
        """

    async def commit_settings(self, started: float) -> bool:
        """Commit the open transaction if it only set up a connection since `started`.

        Report whether it did.
        """
        return False

    async def commit_after(self, check: Callable[[], Awaitable[None]]) -> None:
        """Call `check` after the application's hooks, and then commit.

        After an error, the caller must roll back unless `check` has returned.
        """
        await check()
        await self.commit()

    @abc.abstractmethod
    async def commit(self) -> None:
        """End the transaction, also if its commit fails."""

    @abc.abstractmethod
    async def rollback(self, error: BaseException) -> None:
        """End the transaction because of `error`."""


def pyformat(sql: str, parameters: tuple[str, ...]) -> tuple[str, dict[str, str]]:
    """Convert a statement and its parameters to the style %(name)s."""
    names = [f"p{n}" for n in range(1, len(parameters) + 1)]
    escaped = template(sql).replace("%", "%%")
    converted = escaped.format(*[f"%({name})s" for name in names])
    return converted, dict(zip(names, parameters))


@functools.lru_cache(maxsize=128)
def template(sql: str) -> str:
    """Convert the placeholders to those of `str.format`."""

    def convert(match: re.Match[str]) -> str:
        return f"{{{int(match[1]) - 1}}}" if match[1] else match[0]

    escaped = sql.replace("{", "{{").replace("}", "}}")
    # The first alternative skips quoted names, which may contain anything.
    return re.sub(r'"[^"]*"|`[^`]*`|\$([1-9])', convert, escaped)


def plain_row(row: Any) -> Row | None:
    """Return a row as a tuple, whichever type the connection is set to produce."""
    if row is None:
        return None
    return tuple(row.values() if isinstance(row, Mapping) else row)
