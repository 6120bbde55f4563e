"""Refuses a gate that is outdated, and a database that has two."""

import functools
import importlib.resources

from ...errors import Invalid
from .._fence import Token
from .._sql.adapter import Adapter
from . import errors
from .driver import Driver

_MAX_TOKENS = 10_000


class Safety:
    """Checks the gate at each arming, and before the first use of any other token.

    A restore or an old migration can make a gate unsafe while the program runs.
    """

    def __init__(self) -> None:
        self._checked: set[str] = set()

    def knows(self, token: Token) -> bool:
        """Report whether the gate was safe when this token was first used."""
        return token.text in self._checked

    async def check_outside(
        self, adapter: Adapter, schema: str | None, token: Token
    ) -> None:
        """Raise `Invalid` unless the gate is safe. It leaves no transaction open."""
        if await Driver(await adapter.driver()).autocommits():
            return await self._check(adapter, schema, token)
        try:
            await adapter.query("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        except Exception as error:
            if errors.number(error) != errors.IN_TRANSACTION:
                raise
            return  # the procedure refuses the open transaction, and leaves it open
        try:
            await self._check(adapter, schema, token)
        finally:
            await adapter.query("ROLLBACK AND NO CHAIN NO RELEASE")

    async def check_inside(
        self, adapter: Adapter, schema: str | None, token: Token
    ) -> None:
        """Raise `Invalid` unless the gate is safe. It fixes no snapshot."""
        await adapter.query("SAVEPOINT holdfast_probe")
        await self._check(adapter, schema, token)
        # This discards the query's snapshot, as in holdfast_carry.
        await adapter.query("ROLLBACK TO SAVEPOINT holdfast_probe")

    async def _check(self, adapter: Adapter, schema: str | None, token: Token) -> None:
        sql = _refusal_sql()
        if schema:
            sql = sql.replace("DATABASE()", f"_utf8mb4 x'{schema.encode().hex()}'")
        (text,) = await adapter.query(sql) or ()
        refusal = text.decode() if isinstance(text, bytes) else str(text)
        if refusal:
            self._checked.clear()
            raise Invalid(refusal.partition(": ")[2])
        if len(self._checked) >= _MAX_TOKENS:
            self._checked.clear()
        self._checked.add(token.text)


@functools.cache
def _refusal_sql() -> str:
    query = importlib.resources.files("holdfast.gates") / "mysql-refusal.sql"
    return query.read_text("utf-8")
