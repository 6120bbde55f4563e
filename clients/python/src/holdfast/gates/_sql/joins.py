"""Keeps track of which connections have joined the tokens of which jobs."""

import contextlib
import inspect
from collections.abc import Callable
from typing import Any, Protocol

from ...errors import Invalid, Refused
from .._fence import Token
from .adapter import Adapter, Status
from .connections import Dialect, already_in_transaction


class Joiner(Protocol):
    """A database's statements for a job scope. Equal joiners use the same marks."""

    async def join(self, adapter: Adapter, token: Token, trust_proxy: bool) -> None:
        """Join a driver's connection, which is not in a transaction."""

    async def leave(self, adapter: Adapter, token: Token) -> None:
        """Undo `join`."""

    async def check(self, adapter: Adapter, token: Token) -> None:
        """Raise `Refused` unless the token is armed and current."""

    async def destination(self, adapter: Adapter) -> object:
        """Identify the server and the database of a driver's idle connection."""


class Run:
    """One run of a job scope."""

    def __init__(
        self, dialect: Dialect, joiner: Joiner, tokens: list[Token], trust_proxy: bool
    ) -> None:
        self.dialect = dialect
        self.joiner = joiner
        self.tokens = tokens
        self.trust_proxy = trust_proxy
        self.ended = False
        # Where its connections lead. SQLAlchemy's pool events name no engine.
        self.destinations: set[object] = set()
        # Whether a connection has closed without leaving, perhaps by eviction.
        self.lost_connection = False
        # An error that the scope must raise, even if the job has caught it.
        self.failure: Exception | None = None

    def connections(self) -> list["Joined"]:
        """Return the open connections that have not left yet."""
        _forget_closed()
        return [joined for joined in list(_joined.values()) if self in joined.runs]

    async def join(self, driver: Any) -> "Joined":
        """Join a driver's connection. After an error the job must not use it."""
        joined = find(driver)
        if joined and self in joined.runs:
            return joined
        _forget_closed()
        try:
            adapter = self.dialect.driver(driver)
            if not adapter:
                name = type(driver).__module__
                raise Invalid(f"the driver is {name}: want {self.dialect.drivers}")
            if adapter.in_transaction():
                raise already_in_transaction(adapter)
            joined = _joined.setdefault(id(driver), Joined(driver, adapter))
            await joined.add(self)
        except (Refused, Invalid) as error:
            self.failure = self.failure or error
            raise
        return joined


class Joined:
    """A driver's connection, and the runs that it has joined. Scopes may nest."""

    def __init__(self, driver: Any, adapter: Adapter) -> None:
        self.driver = driver
        self.adapter = adapter
        self.runs: list[Run] = []
        # SQLAlchemy's wrapper, and the thread or task that has it from the pool.
        self.dbapi: Any = None
        self.user: object = None
        # Without its engine, a scope cannot take it from the pool to make it leave.
        self.engine: Any = None

    async def add(self, run: Run) -> None:
        """Join a run's tokens. If that may have half succeeded, close."""
        for done, token in enumerate(self._only_of(run)):
            try:
                await run.joiner.join(self.adapter, token, run.trust_proxy)
            except BaseException as error:
                if done or not isinstance(error, (Refused, Invalid)):
                    await self.close()
                elif not self.runs:
                    self.forget()
                raise
        self.runs.append(run)

    async def leave(self, should_leave: Callable[[Run], bool]) -> bool:
        """Leave some runs. If that fails, close the connection and return False."""
        try:
            for run in list(filter(should_leave, self.runs)):
                for token in self._only_of(run):
                    await run.joiner.leave(self.adapter, token)
                self.runs.remove(run)
        except BaseException as error:
            if isinstance(error, Invalid):  # the connection was unfenced for a time
                for run in self.runs:
                    run.failure = run.failure or error
            await self.close()
            if not isinstance(error, Exception):
                raise
            return False
        if not self.runs:
            self.forget()
        return True

    async def finish(self, run: Run) -> bool:
        """Like `leave`, but first roll back a transaction that the job left open."""
        with contextlib.suppress(Exception):  # then leaving fails too
            if self.adapter.in_transaction():
                unfinished = Invalid(
                    "the job ended inside a transaction, which was rolled back: "
                    "commit before the end of gate.job"
                )
                if await self.adapter.may_have_written():
                    run.failure = run.failure or unfinished
                await _call(self.driver.rollback)
        return await self.leave(lambda other: other is run)

    async def close(self) -> None:
        """Close the connection. Its session stays joined for as long as it lives."""
        self.forget()
        with contextlib.suppress(Exception):  # it may be closed
            await _call(getattr(self.driver, "terminate", self.driver.close))

    def forget(self) -> None:
        """Stop tracking the connection. The runs that it has not left have lost it."""
        for run in self.runs:
            run.lost_connection = True
        _joined.pop(id(self.driver), None)

    def _only_of(self, run: Run) -> list[Token]:
        others = [r for r in self.runs if r is not run and r.joiner == run.joiner]
        shared = {token.text for other in others for token in other.tokens}
        return [token for token in run.tokens if token.text not in shared]


# By the ID of the driver's connection. Only a connection's user sends anything on it.
_joined: dict[int, Joined] = {}


def find(driver: object) -> Joined | None:
    """Return the record of a driver's connection, if it has joined any run."""
    return _joined.get(id(driver))


def _forget_closed() -> None:
    for joined in list(_joined.values()):
        if joined.adapter.status() is Status.LOST:
            joined.forget()


async def _call(method: Callable[[], object]) -> None:
    if inspect.isawaitable(result := method()):
        await result
