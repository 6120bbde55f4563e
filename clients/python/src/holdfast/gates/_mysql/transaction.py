"""The fenced block on MySQL, whose connection joins the tokens."""

import functools
import importlib
import secrets

from ..._grant import LockSet
from ...errors import Invalid, OutcomeUnknown, Refused
from .._fence import Holder, token_of
from .._sql.adapter import Status
from .._sql.block import ORM_OBJECTIONS, Block, holders_of, running_on
from .._sql.connections import Source
from .._sql.sqlalchemy import SQLAlchemy
from . import errors
from .driver import is_lost, release_block, stop_reconnecting
from .procedures import Procedures


class Transaction(Block):
    """One run of a fenced block."""

    def __init__(
        self, source: Source, procedures: Procedures, grant: Holder | LockSet
    ) -> None:
        super().__init__(source)
        self._procedures = procedures
        self._tokens = {token_of(holder): holder for holder in holders_of(grant)}
        self._id = ""  # set once the connection has joined
        self._must_leave = False

    def leave(self) -> None:
        """Keep a successor from ending the connection, which other code uses next."""
        if self._must_leave:
            self._must_leave = False
            statement = self._procedures.statement("holdfast_release(NULL)")
            release_block(self._driver, statement)

    async def carry(self, grant: Holder | LockSet) -> None:
        """Add tokens. After an error, the block can no longer commit."""
        adapter = self._adapter
        try:
            tokens = {token_of(holder): holder for holder in holders_of(grant)}
            added = [token for token in tokens if token not in self._tokens]
            if not added:
                return
            if adapter.in_savepoint():
                raise Invalid(
                    "MySQL cannot add a token inside a nested transaction: carry it "
                    "before that, or pass a set from lock_all to gate.fenced"
                )
            self._tokens |= tokens
            await adapter.flush()
            if self._id:
                await self._procedures.add(adapter, added)
            else:
                await self._procedures.carry_again(adapter, self._tokens)
            await adapter.refresh()  # the lock may be newer than the cached rows
        except Exception as error:
            self._carry_failure = self._carry_failure or error
            raise

    def _holders(self) -> list[Holder]:
        return list(self._tokens.values())

    async def _enter(self) -> None:
        stop_reconnecting(self._driver)
        first_token = next(iter(self._tokens))
        await self._procedures.require_safe(self._adapter, first_token)
        await self._procedures.with_gate(self._adapter, self._enter_gate)

    async def _enter_gate(self, procedures: Procedures) -> None:
        self._procedures = procedures
        if self._adapter.in_test:  # joining may commit
            return await self._procedures.carry(self._adapter, self._tokens)
        if isinstance(self._adapter, SQLAlchemy):
            _watch_pools()
        block_id, self._must_leave = secrets.token_hex(16), True
        await self._procedures.enter(self._adapter, self._tokens, block_id)
        self._id = block_id

    async def _seal(self) -> None:
        await self._adapter.flush()
        await self._procedures.seal(self._adapter, leave=bool(self._id))
        self._must_leave = False

    def _caught(self, detail: str) -> Refused:
        # Unlike psycopg, these drivers keep no message to show here.
        return super()._caught(detail or "the ORM has given up the transaction")

    def _translate(self, error: BaseException) -> BaseException:
        try:
            return self._cause_of(error)
        finally:
            self.leave()  # last, because it may close the connection

    def _cause_of(self, error: BaseException) -> BaseException:
        if not self._driver or not errors.from_database(error):
            return error
        if translated := errors.translate(error):
            return translated
        status, message = self._adapter.status(), errors.message(error)
        # After a stray commit, a pool may have passed the connection on.
        if status is not Status.ENDED and is_lost(self._driver):
            return self._lost(message)
        if type(error).__name__ in ORM_OBJECTIONS and status is not Status.OPEN:
            return self._failure_of(status, message)
        if errors.number(error) == errors.IN_TRANSACTION:
            error.add_note("pass the level to gate.fenced, as isolation=")
        return error

    async def _translate_commit(self, error: Exception) -> BaseException:
        if not errors.from_database(error) or errors.number(error) in errors.CONFLICTS:
            return error
        detail = errors.message(error)
        return OutcomeUnknown(f"the commit may have taken effect: {detail}")

    async def _explain(self, failure: BaseException) -> BaseException:
        refusal = self._carry_failure or failure
        is_unarmed = isinstance(refusal, Refused) and refusal.kind == "unarmed"
        if is_unarmed and not self._adapter.in_test:
            # The token still proves that the grants of lower ones have ended.
            announce = functools.partial(self._procedures.announce, tokens=self._tokens)
            await self._ask(announce)
        refused = isinstance(failure, Refused) and (self._id or _is_aborted(failure))
        conflict = errors.number(failure) in errors.CONFLICTS
        if self._adapter.in_test or not (refused or conflict):
            return failure
        work = functools.partial(
            self._procedures.try_tokens, tokens=self._tokens, block_id=self._id
        )
        # The pool's next connection may have been killed too.
        answer = await self._ask(work) or await self._ask(work)
        if isinstance(answer, Invalid) and answer._has_ended_block:
            return answer  # a refusal would promise that nothing was written
        if isinstance(answer, Refused) and answer.kind == "stale":
            return answer if conflict or _is_aborted(failure) else failure
        return failure


def _is_aborted(error: BaseException) -> bool:
    return isinstance(error, Refused) and error.kind == "aborted"


@functools.cache
def _watch_pools() -> None:
    """Make a block leave if a stray commit of a session returns its connection."""

    def leave(driver: object, record: object) -> None:
        if isinstance(block := running_on(driver), Transaction):
            block.leave()

    sqlalchemy = importlib.import_module("sqlalchemy")
    sqlalchemy.event.listen(sqlalchemy.pool.Pool, "checkin", leave)
