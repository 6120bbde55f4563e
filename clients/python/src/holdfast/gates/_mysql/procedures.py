"""Calls the gate's stored procedures."""

import importlib.resources
import re
from collections.abc import Iterable

from ..._runtime.time import now
from ...errors import HoldfastError, Refused
from .._fence import Holder, Token, token_of
from .._sql.adapter import Adapter
from . import errors
from .driver import time_limit

Tokens = Iterable[Token]

# How long arming is repeated, and the limit of a call. The server takes up to 4 s.
_ARM_SECONDS = 10.0
_CALL_SECONDS = 10.0

# The lock's name is sent in hexadecimal, as the connection's character set may lack it.
_ARM = "CALL holdfast_arm(UNHEX($1), $2)"
_CARRY = "CALL holdfast_carry(UNHEX($1), $2)"
_SEAL = "CALL holdfast_seal()"
# These two never end a transaction, so they can run inside that of a test.
_RAISE = "CALL holdfast_raise(UNHEX($1), $2)"
_JUDGE = "CALL holdfast_judge(UNHEX($1), $2, TRUE, @holdfast_number, @holdfast_domain)"


def install_sql() -> list[str]:
    """Return the statements of the installation script."""
    script = importlib.resources.files("holdfast.gates") / "mysql.sql"
    text = re.sub("(?m)^DELIMITER .*\n", "", script.read_text("utf-8"))
    return [piece.strip() for piece in text.split("//\n") if piece.strip()]


async def arm(adapter: Adapter, holder: Holder) -> None:
    """Raise the mark to the token, and end the transactions of older holders."""
    give_up_at = now() + _ARM_SECONDS
    while True:
        try:
            return await _arm_once(adapter, token_of(holder))  # checks the lease
        except Refused as refused:
            if refused.kind != "undrained" or now() >= give_up_at:
                raise


async def _arm_once(adapter: Adapter, token: Token) -> None:
    if adapter.in_test:
        return await _call(adapter, _RAISE, token)
    started = now()
    try:
        async with adapter.autocommit():
            with time_limit(await adapter.driver(), _CALL_SECONDS):
                await _call(adapter, _ARM, token)
    except Exception as error:
        if not errors.from_database(error) or now() - started < _CALL_SECONDS:
            raise
        cause = f"the database did not arm the gate within {_CALL_SECONDS:g} s"
        raise Refused("undrained", cause) from error


async def carry(adapter: Adapter, tokens: Tokens) -> None:
    """Lock the tokens' marks until the transaction ends, or raise `Refused`."""
    for token in tokens:
        if adapter.in_test:  # a refusal by holdfast_carry would roll the test back
            await _call(adapter, _JUDGE, token)
        await _call(adapter, _CARRY, token)


async def carry_again(adapter: Adapter, tokens: Tokens) -> None:
    """Carry all tokens of a running block, including new ones."""
    # Without the seal, holdfast_carry would hide that the transaction has ended.
    with errors.of_procedures():
        await adapter.query(_SEAL)
    await carry(adapter, tokens)


async def seal(adapter: Adapter) -> None:
    """Raise unless this is still the transaction that carried the tokens."""
    with errors.of_procedures():
        await adapter.before_commit([(_SEAL,)])


async def try_tokens(adapter: Adapter, tokens: Tokens) -> HoldfastError | bool:
    """Return the error that a new block would get, or True if it could begin."""
    async with adapter.autocommit():
        with time_limit(await adapter.driver(), _CALL_SECONDS):
            await adapter.query("START TRANSACTION")
            try:
                await carry(adapter, tokens)
            except HoldfastError as error:
                return error
            finally:
                await adapter.query("ROLLBACK")
    return True


async def _call(adapter: Adapter, sql: str, token: Token) -> None:
    with errors.of_procedures():
        await adapter.query(sql, token.lock.encode().hex(), token.text)
