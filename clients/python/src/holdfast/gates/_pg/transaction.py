"""A transaction that ends normally only if it committed under current tokens."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from ..._grant import LockSet, Member
from ...errors import HoldfastError, Invalid, LockLost, OutcomeUnknown, Refused
from .._fence import Holder, Token, token_of
from . import errors
from .adapter import Adapter, Status
from .connections import Source, already_in_transaction
from .drivers import last_error, server_warnings
from .schema import Schema

_EXPLAIN_SECONDS = 5.0
# The setting makes sure that a cancelled wait for the standbys sends its warning.
_BEFORE_COMMIT = """SELECT pg_current_xact_id_if_assigned()::text AS transaction,
    current_setting('synchronous_standby_names') <> '' AS replicated,
    set_config('client_min_messages', 'warning', true) AS ignored"""
_ENDED_EARLY = "the block must not commit or roll back its transaction by itself"
# What Django and SQLAlchemy raise for a statement after the transaction's end.
_ORM_OBJECTIONS = (
    "TransactionManagementError",
    "InvalidRequestError",
    "PendingRollbackError",
)


@dataclass(frozen=True)
class Claim:
    """A token that a transaction carries."""

    schema: Schema
    holder: Holder
    token: Token


def claims_of(schema: Schema, grant: Holder | LockSet) -> list[Claim]:
    """Return a claim for each lock. Raise `LockLost` for a grant that has ended."""
    holders: list[Holder] = list(grant) if isinstance(grant, LockSet) else [grant]
    return [Claim(schema, holder, token_of(holder)) for holder in holders]


# The running blocks of all gates, by the ID of their driver's connection.
_running: dict[int, "Transaction"] = {}


def is_fenced(driver: object) -> bool:
    """Report whether a driver's connection is running a fenced block."""
    return id(driver) in _running


async def carry(
    adapter: Adapter, schema: Schema, grant: Holder | LockSet
) -> tuple[str, list[Claim]]:
    """Add tokens to the open transaction. Return its ID, and their claims."""
    block = _running.get(id(await adapter.driver()))
    try:
        claims = claims_of(schema, grant)
        transaction = await _carry_all(adapter, claims)
    except Exception as error:
        if block and not block.carry_failure:
            block.carry_failure = error
        raise
    if block:
        block.added += claims
    return transaction, claims


async def _carry_all(adapter: Adapter, claims: Sequence[Claim]) -> str:
    if await adapter.autocommits():
        raise Invalid("the connection is in autocommit mode: want a transaction")
    for claim in claims:
        transaction = await claim.schema.carry(adapter, claim.token)
    return transaction


async def find_refusal(
    adapter: Adapter, claims: Sequence[Claim], wants_armed: bool
) -> Refused | None:
    """Ask the database whether a token explains the failure of a transaction."""
    found = None
    try:
        async with adapter.autocommit():
            for claim in claims:
                armed = await claim.schema.is_armed(adapter, claim.token)
                if wants_armed and not armed:
                    found = Refused("unarmed", errors.ARM_ADVICE)
    except Refused as refused:
        # Row guards of release 0.1.0 give another refusal for every token.
        return refused if refused.kind == "stale" else None
    return found


class Transaction:
    """One run of a fenced block."""

    def __init__(self, source: Source, claims: list[Claim]) -> None:
        self._source = source
        self._claims = claims
        self._adapter: Adapter
        self._driver: object = None
        self._id = ""
        self._replicated = False
        self._caught_error = False
        # What `carry` did in the block. A rollback to a savepoint may have undone it.
        self.added: list[Claim] = []
        self.carry_failure: Exception | None = None

    @contextlib.asynccontextmanager
    async def run(self, adapter: Adapter) -> AsyncIterator[None]:
        """Begin the transaction, and commit it after the block."""
        if adapter.in_transaction():
            raise already_in_transaction(adapter)
        self._adapter = adapter
        await adapter.begin()
        try:
            self._driver = await adapter.driver()
            self._id = await _carry_all(adapter, self._claims)
            _running[id(self._driver)] = self
            try:
                yield
                await self._prepare_commit()
            finally:
                # After a stray commit, a pool may have passed the connection on.
                if _running.get(id(self._driver)) is self:
                    del _running[id(self._driver)]
        except BaseException as error:
            try:
                failure = self._translate(error)
            finally:
                with contextlib.suppress(Exception):  # the first error says more
                    await adapter.rollback(error)
            if self._id:
                failure = await self._explain(failure)
            if failure is error:
                raise
            raise failure from error
        await self._commit()

    async def _prepare_commit(self) -> None:
        """Raise unless COMMIT would commit the transaction that has the tokens.

        After an error that the block caught, it would roll back and succeed.
        """
        adapter = self._adapter
        if self.carry_failure:
            cause = f"carry failed, and the block caught that: {self.carry_failure}"
            raise Refused("aborted", cause) from self.carry_failure
        if failure := self._failure_of(adapter.status(), last_error(self._driver)):
            raise failure
        await adapter.flush()
        for claim in self.added:
            await claim.schema.carry(adapter, claim.token)
        row = await adapter.query(_BEFORE_COMMIT)
        if not row or row[0] != self._id:
            raise Invalid(_ENDED_EARLY)
        self._replicated = row[1] and not adapter.in_test
        for claim in self._claims + self.added:
            _check_held(claim.holder)

    async def _commit(self) -> None:
        warnings: list[str] = []
        try:
            with contextlib.ExitStack() as stack:
                if self._replicated:
                    warnings = stack.enter_context(server_warnings(self._driver))
                await self._adapter.commit()
        except Exception as error:
            if self._adapter.committed:
                error.add_note("raised by a hook, after the fenced block had committed")
                raise
            failure = await self._explain(self._translate_commit(error))
            if failure is error:
                raise
            raise failure from error
        if warnings:  # PostgreSQL reports a cancelled wait as a success
            raise OutcomeUnknown(f"the standbys may lack the commit: {warnings[0]}")

    def _translate(self, error: BaseException) -> BaseException:
        """Return the error to raise for one that has ended the block."""
        if not (errors.from_database(error) or isinstance(error, ConnectionError)):
            return error
        state, message = errors.state(error), errors.message(error)
        if state == errors.NO_TOKEN:
            return Invalid(f"{message}: {_ENDED_EARLY}, or use another connection")
        if refused := errors.refusal(error):
            return refused
        if not self._id:
            return error
        status = self._adapter.status()
        if state == errors.IDLE_TOO_LONG or status is Status.LOST:
            return self._lost(message)
        if state == errors.IN_FAILED_TRANSACTION:
            return self._caught(message)
        if type(error).__name__ in _ORM_OBJECTIONS:
            return self._failure_of(status, message) or error
        if state == errors.LOCK_TIMEOUT:
            error.add_note("a fenced transaction waits at most 3 s for a database lock")
        return error

    def _translate_commit(self, error: Exception) -> BaseException:
        if refused := errors.refusal(error):
            return refused
        state, message = errors.state(error), errors.message(error)
        if state == errors.IDLE_TOO_LONG:
            return self._lost(message)
        if not (errors.from_database(error) or isinstance(error, OSError)):
            return error  # from a hook of the application
        if not state or state.startswith(errors.UNCERTAIN):
            return OutcomeUnknown(f"the commit may have taken effect: {message}")
        return error

    def _failure_of(self, status: Status, detail: str) -> HoldfastError | None:
        if status is Status.LOST:
            return self._lost(detail)
        if status is Status.FAILED:
            return self._caught(detail)
        return Invalid(_ENDED_EARLY) if status is Status.ENDED else None

    def _caught(self, detail: str) -> Refused:
        self._caught_error = True
        cause = "the block caught a database error, or asked for a rollback"
        return Refused("aborted", f"{cause}: {detail}" if detail else cause)

    def _lost(self, detail: str) -> Refused:
        return Refused(
            "aborted",
            f"the connection was closed ({detail or 'no reason given'}); PostgreSQL "
            f"ends a transaction that is idle for {self._claims[0].schema.idle}: "
            "do slow work before it, or raise the gate's idle",
        )

    async def _explain(self, failure: BaseException) -> BaseException:
        """Return the refusal that a failed transaction hides, or else its failure."""
        if isinstance(failure, Refused):
            if failure.kind != "aborted" or self.carry_failure:
                return failure
        elif not errors.from_database(failure):
            return failure
        elif errors.state(failure) not in errors.CONFLICTS:
            return failure
        with contextlib.suppress(Exception):  # the database may be unreachable
            if not self._adapter.asynchronous:
                return await self._ask_database() or failure
            async with asyncio.timeout(_EXPLAIN_SECONDS):
                return await self._ask_database() or failure
        return failure

    async def _ask_database(self) -> Refused | None:
        async def ask(adapter: Adapter) -> Refused | None:
            claims = self._claims + self.added
            return await find_refusal(adapter, claims, self._caught_error)

        adapter = self._adapter
        if adapter.reconnects or adapter.status() is not Status.LOST:
            return await ask(adapter)
        if adapter.asynchronous:
            return await self._source.run_async(ask)
        return await self._source.run(ask)


def _check_held(holder: Holder) -> None:
    if not isinstance(holder, Member):
        return
    try:
        holder.check()
    except LockLost as error:
        if error.cause == "released":
            error.add_note("take the lock outside the transaction that it protects")
        raise
