"""What the gate needs from a connection, whichever library provides it."""

import abc
import enum
import re
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any

Row = tuple[Any, ...]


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
    # Whether a test framework's transaction encloses everything that the gate does.
    in_test = False
    # Set by an adapter whose `commit` runs the application's hooks after COMMIT.
    committed = False

    @abc.abstractmethod
    async def driver(self) -> Any:
        """Return the underlying connection of psycopg, psycopg2 or asyncpg."""

    @abc.abstractmethod
    def in_transaction(self) -> bool:
        """Report whether a transaction is open, even if BEGIN is not sent yet."""

    @abc.abstractmethod
    async def autocommits(self) -> bool:
        """Report whether the next statement would commit by itself."""

    @abc.abstractmethod
    def autocommit(self) -> AbstractAsyncContextManager[None]:
        """Run statements outside any transaction. None may be open."""

    @abc.abstractmethod
    async def query(self, sql: str, *parameters: str) -> Row | None:
        """Run a statement with the placeholders $1 to $9, and return its first row."""

    async def call(self, procedure: str, argument: str) -> None:
        """Call a procedure that commits. It works only inside `autocommit`."""
        await self.query(f"CALL {procedure}($1::text)", argument)

    @abc.abstractmethod
    async def begin(self) -> None:
        """Start the outermost transaction, in the library's own way."""

    @abc.abstractmethod
    def status(self) -> Status:
        """Describe the transaction, as far as that is known without a query."""

    async def flush(self) -> None:
        """Send the writes that the library has buffered."""

    @abc.abstractmethod
    async def commit(self) -> None:
        """End the transaction, also if its commit fails."""

    @abc.abstractmethod
    async def rollback(self, error: BaseException) -> None:
        """End the transaction because of `error`."""


def pyformat(sql: str, parameters: tuple[str, ...]) -> tuple[str, dict[str, str]]:
    """Convert a statement and its parameters to psycopg's style."""

    def convert(match: re.Match[str]) -> str:
        return f"%(p{match[1]})s" if match[1] else match[0]

    # The first alternative skips quoted names, which may contain anything.
    converted = re.sub(r'"[^"]*"|\$([1-9])', convert, sql.replace("%", "%%"))
    return converted, {f"p{n}": value for n, value in enumerate(parameters, 1)}


def plain_row(row: Any) -> Row | None:
    """Return a row as a tuple, whichever type the connection is set to produce."""
    if row is None:
        return None
    return tuple(row.values() if isinstance(row, Mapping) else row)
