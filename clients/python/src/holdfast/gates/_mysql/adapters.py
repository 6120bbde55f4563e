"""The adapters for Django and SQLAlchemy on MySQL."""

import contextlib
from collections.abc import AsyncIterator, Callable
from typing import Any

from ...errors import Invalid
from .._sql.adapter import Adapter, Statement, Status
from .._sql.connections import Dialect
from .._sql.django import Django
from .._sql.sqlalchemy import SQLAlchemy
from .driver import Driver, discarding, driver_adapter

_DRIVERS = "mysqlclient or PyMySQL"


def check_engine(engine: Any) -> None:
    """Raise `Invalid` unless an engine or connection has a supported driver."""
    dialect = engine.dialect
    if dialect.driver not in ("mysqldb", "pymysql"):
        raise Invalid(
            f"the engine uses {dialect.name}+{dialect.driver}: want MySQL or MariaDB "
            f"through {_DRIVERS}; from asyncio, run the fenced block in a thread"
        )


class _Django(Django):
    vendor = "mysql"
    product = "MySQL or MariaDB"

    def _adapt(self, driver: Any) -> Adapter:
        return Driver(driver)

    async def driver(self) -> Any:
        driver = await super().driver()
        if not driver_adapter(driver):
            raise Invalid(f"the driver is {type(driver).__module__}: want {_DRIVERS}")
        return driver

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        with contextlib.nullcontext() if self.in_test else discarding(self.close):
            yield

    async def commit(self) -> None:
        try:
            await super().commit()
        finally:
            # Django keeps a connection that was lost before it turned autocommit on.
            if not self.in_test and not self._connection.autocommit:
                self.close()


class _SQLAlchemy(SQLAlchemy):
    drivers = _DRIVERS

    def __init__(self, target: Any, engine: Any = None) -> None:
        super().__init__(target, engine)
        check_engine(self._bind)
        if self.is_session and self._inner.twophase:
            raise Invalid(
                "the session has twophase=True, but the next holder could not end a "
                "prepared transaction of MySQL: use a session without it"
            )

    def _adapt(self, driver: Any) -> Adapter | None:
        return driver_adapter(driver)

    def _driver_status(self) -> Status:
        return Driver(self._driver).status()

    async def autocommits(self) -> bool:
        return await Driver(await self.driver()).autocommits()

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        async with super().autocommit():
            with discarding(self._connection().invalidate):
                yield

    def _commit_after(self, check: Callable[[], Any]) -> None:
        # Sealing releases the savepoints that the block has left open.
        while self.is_session and self._inner.in_nested_transaction():
            self._inner.get_nested_transaction().commit()
        super()._commit_after(check)

    async def before_commit(self, statements: list[Statement]) -> None:
        await super().before_commit(statements)
        if self.has_late_hooks:
            self._listen("before_cursor_execute", _refuse, self._connection())


def _refuse(connection: Any, *_: object) -> None:
    # Nothing would notice if this statement ended the sealed transaction.
    if connection.in_transaction():
        raise Invalid(
            "a listener for commit runs a statement after the block's last check: "
            "run it in the block, or in the session's before_commit"
        )


MYSQL = Dialect(
    _Django,
    _SQLAlchemy,
    driver_adapter,
    drivers=_DRIVERS,
    sources=f"an engine, or a function that opens a connection of {_DRIVERS}",
)
