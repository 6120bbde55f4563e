"""Calls the gate's stored procedures."""

import importlib.resources
import re
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import TypeVar

from ..._grant import Member
from ..._runtime.callbacks import warn
from ..._runtime.time import now
from ...errors import HoldfastError, Invalid, Refused
from .._fence import Holder, Token, token_of
from .._sql.adapter import Adapter
from . import errors
from .driver import time_limit
from .location import Locations, quote
from .safety import Safety

T = TypeVar("T")
Tokens = Iterable[Token]

# How long arming is repeated, and the limit of a call. The server takes up to 4 s.
_ARM_SECONDS = 10.0
_CALL_SECONDS = 10.0

# The lock's name is sent in hexadecimal, as the connection's character set may lack it.
_ARM = "holdfast_arm(UNHEX($1), $2)"
_CARRY = "holdfast_carry(UNHEX($1), $2)"
_SEAL = "holdfast_seal()"
_JOIN = "holdfast_join(UNHEX($1), $2)"
_LEAVE = "holdfast_leave(UNHEX($1), $2)"
_ENTER = "holdfast_enter(UNHEX($1), $2, $3)"
_ADD = "holdfast_enter(UNHEX($1), $2, NULL)"
_FINISH = "holdfast_finish()"
_OUTCOME = "holdfast_outcome(UNHEX($1), $2, $3)"
# These two never end a transaction, so they can run inside that of a test.
_RAISE = "holdfast_raise(UNHEX($1), $2)"
_JUDGE = "holdfast_judge(UNHEX($1), $2, TRUE, @holdfast_number, @holdfast_domain)"
# The placeholder is the prefix of the gate's database.
_ANNOUNCE = """INSERT INTO {}holdfast_gate_intent VALUES (UNHEX($1), $2, 0, $3, $4)
    ON DUPLICATE KEY UPDATE token = IF(VALUES(number) > number, VALUES(token), token),
        number = GREATEST(number, VALUES(number))"""
# ProxySQL and RDS Proxy keep one session for a client that they see calling GET_LOCK.
_PIN = "SELECT GET_LOCK(CONCAT('holdfast pin ', CONNECTION_ID()), 0)"

# It ends the message about an obstacle to arming that will go away by itself.
_TEMPORARY = ": try again"


def install_sql() -> list[str]:
    """Return the statements of the installation script."""
    script = importlib.resources.files("holdfast.gates") / "mysql.sql"
    text = re.sub("(?m)^DELIMITER .*\n", "", script.read_text("utf-8"))
    return [piece.strip() for piece in text.split("//\n") if piece.strip()]


@dataclass(frozen=True)
class Procedures:
    """The procedures of one database, or else of a connection's current one."""

    schema: str | None = None
    _locations: Locations = field(default_factory=Locations, compare=False)
    _safety: Safety = field(default_factory=Safety, compare=False)

    async def require_safe(self, adapter: Adapter, token: Token) -> None:
        """Raise `Invalid` for an unsafe gate, first in a block's transaction."""
        if not self._safety.knows(token):
            await self._safety.check_inside(adapter, self.schema, token)

    async def with_gate(
        self, adapter: Adapter, begin: Callable[["Procedures"], Awaitable[T]]
    ) -> T:
        """Call `begin` with the procedures of the connection's gate.

        It searches only after a call has missed the gate, so that a gate in the
        current database costs no further statement.
        """
        if self.schema:
            return await begin(self)
        known = await self._locations.known(adapter)
        try:
            return await begin(Procedures(known))
        except Invalid as error:
            if errors.number(error.__cause__ or error) not in errors.MISSING:
                raise
            found = await self._locations.search(adapter)
            if found == known:
                raise
        return await begin(Procedures(found))

    async def arm(self, adapter: Adapter, holder: Holder) -> None:
        """Raise the mark to the token, and end the transactions of older holders."""
        give_up_at, has_warned = now() + _ARM_SECONDS, False
        while True:
            try:
                return await self._arm(adapter, token_of(holder))  # checks the lease
            except Refused as refused:
                if refused.kind != "undrained":
                    raise
                if now() < give_up_at:
                    continue
                obstacle, is_temporary, _ = str(refused).partition(_TEMPORARY)
                if not is_temporary or not isinstance(holder, Member):
                    raise
                if not has_warned:
                    has_warned = True
                    warn(f"arming the MySQL gate waits: {obstacle}")

    async def _arm(self, adapter: Adapter, token: Token) -> None:
        if adapter.in_test:
            await self._safety.check_inside(adapter, self.schema, token)
            return await self._call_first(adapter, _RAISE, token)
        started = now()
        try:
            async with adapter.autocommit():
                with time_limit(await adapter.driver(), _CALL_SECONDS):
                    await self._safety.check_outside(adapter, self.schema, token)
                    await self._call_first(adapter, _ARM, token)
        except Exception as error:
            if not errors.from_database(error) or now() - started < _CALL_SECONDS:
                raise
            cause = f"the database did not arm the gate within {_CALL_SECONDS:g} s"
            raise Refused("undrained", cause) from error

    async def join(self, adapter: Adapter, token: Token) -> "Procedures":
        """Fence the connection until `leave`. No transaction may be open.

        The result names its database, because the job may select another.
        """
        if not self._safety.knows(token):
            await self._safety.check_outside(adapter, self.schema, token)
        _, current = await adapter.query(f"{_PIN}, DATABASE()") or ()

        async def begin(gate: Procedures) -> Procedures:
            named = Procedures(gate.schema or current)
            await named._call(adapter, _JOIN, token)
            return named

        return await self.with_gate(adapter, begin)

    def rejoin(self, token: Token) -> str:
        """Return `join` as one statement."""
        lock, text = token.lock.encode().hex(), token.text.encode().hex()
        return self.statement(f"holdfast_join(IF(({_PIN}), x'{lock}', ''), x'{text}')")

    async def leave(self, adapter: Adapter, token: Token) -> None:
        """Undo `join`, or raise if the connection was not fenced all the time."""
        await self._call(adapter, _LEAVE, token)

    async def judge(self, adapter: Adapter, token: Token) -> None:
        """Raise `Refused` unless the token may write. The transaction stays open."""
        await self._call_first(adapter, _JUDGE, token)

    async def enter(self, adapter: Adapter, tokens: Tokens, block_id: str) -> None:
        """Carry and join the tokens."""
        first, *others = tokens
        await self._call(adapter, _ENTER, first, block_id)
        await self.add(adapter, others)

    async def add(self, adapter: Adapter, tokens: Tokens) -> None:
        """Carry and join further tokens after `enter`."""
        for token in tokens:
            await self._call(adapter, _ADD, token)

    async def carry(self, adapter: Adapter, tokens: Tokens) -> None:
        """Lock the tokens' marks until the transaction ends, or raise `Refused`."""
        for token in tokens:
            if adapter.in_test:  # a refusal by holdfast_carry would roll the test back
                await self.judge(adapter, token)
            await self._call(adapter, _CARRY, token)

    async def carry_again(self, adapter: Adapter, tokens: Tokens) -> None:
        """Carry all tokens of a running block, including new ones."""
        # Without the seal, holdfast_carry would hide that the transaction has ended.
        with errors.of_procedures():
            await adapter.query(self.statement(_SEAL))
        await self.carry(adapter, tokens)

    async def seal(self, adapter: Adapter, leave: bool) -> None:
        """Raise unless this is still the transaction that carried the tokens."""
        with errors.of_procedures():
            statement = self.statement(_FINISH if leave else _SEAL)
            await adapter.before_commit([(statement,)])

    async def try_tokens(
        self, adapter: Adapter, tokens: Tokens, block_id: str = ""
    ) -> HoldfastError | bool:
        """Return the error that a new block would get, or True if it could begin.

        First, it returns `Invalid` if the block with this ID may have partly committed.
        """
        async with adapter.autocommit():
            with time_limit(await adapter.driver(), _CALL_SECONDS):
                try:
                    for token in tokens if block_id else ():
                        await self._call(adapter, _OUTCOME, token, block_id)
                    await adapter.query("START TRANSACTION")
                    await self.with_gate(adapter, lambda g: g.carry(adapter, tokens))
                except HoldfastError as error:
                    return error
                finally:
                    await adapter.query("ROLLBACK")
        return True

    async def announce(self, adapter: Adapter, tokens: Tokens) -> None:
        """Make every lower token stale. No transaction may be open."""
        sql = _ANNOUNCE.format(f"{quote(self.schema)}." if self.schema else "")
        async with adapter.autocommit():
            await adapter.query("ROLLBACK")  # a refusal leaves a read-only transaction
            for token in tokens:
                lock, number = token.lock.encode().hex(), str(token.number)
                await adapter.query(sql, lock, token.domain, number, token.text)
            await adapter.query("COMMIT")  # the driver may have autocommit off

    async def _call_first(self, adapter: Adapter, sql: str, token: Token) -> None:
        await self.with_gate(adapter, lambda gate: gate._call(adapter, sql, token))

    async def _call(self, adapter: Adapter, sql: str, token: Token, *more: str) -> None:
        lock = token.lock.encode().hex()
        with errors.of_procedures():
            await adapter.query(self.statement(sql), lock, token.text, *more)

    def statement(self, call: str) -> str:
        """Return the CALL of a procedure with its arguments."""
        if not self.schema:
            return f"CALL {call}"
        return f"CALL {quote(self.schema)}.{call}"
