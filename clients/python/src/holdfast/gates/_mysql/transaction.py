"""The fenced block on MySQL, where a row lock keeps the tokens current."""

import functools

from ..._grant import LockSet
from ...errors import Invalid, OutcomeUnknown, Refused
from .._fence import Holder, token_of
from .._sql.adapter import Status
from .._sql.block import ORM_OBJECTIONS, Block, holders_of
from .._sql.connections import Source
from . import errors, procedures
from .driver import is_lost, stop_reconnecting


class Transaction(Block):
    """One run of a fenced block."""

    def __init__(self, source: Source, grant: Holder | LockSet) -> None:
        super().__init__(source)
        self._tokens = {token_of(holder): holder for holder in holders_of(grant)}

    async def carry(self, grant: Holder | LockSet) -> None:
        """Add tokens. After an error, the block can no longer commit."""
        adapter = self._adapter
        try:
            tokens = {token_of(holder): holder for holder in holders_of(grant)}
            if tokens.keys() <= self._tokens.keys():
                return
            if adapter.in_savepoint():
                raise Invalid(
                    "MySQL cannot add a token inside a nested transaction: carry it "
                    "before that, or pass a set from lock_all to gate.fenced"
                )
            self._tokens |= tokens
            await adapter.flush()
            await procedures.carry_again(adapter, self._tokens)
            await adapter.refresh()  # the lock may be newer than the cached rows
        except Exception as error:
            self._carry_failure = self._carry_failure or error
            raise

    def _holders(self) -> list[Holder]:
        return list(self._tokens.values())

    async def _enter(self) -> None:
        stop_reconnecting(self._driver)
        await procedures.carry(self._adapter, self._tokens)

    async def _seal(self) -> None:
        await self._adapter.flush()
        await procedures.seal(self._adapter)

    def _caught(self, detail: str) -> Refused:
        # Unlike psycopg, these drivers keep no message to show here.
        return super()._caught(detail or "the ORM has given up the transaction")

    def _translate(self, error: BaseException) -> BaseException:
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
        aborted = isinstance(failure, Refused) and failure.kind == "aborted"
        conflict = errors.number(failure) in errors.CONFLICTS
        if self._adapter.in_test or not (aborted or conflict):
            return failure
        work = functools.partial(procedures.try_tokens, tokens=self._tokens)
        # The pool's next connection may have been killed too.
        answer = await self._ask(work) or await self._ask(work)
        if isinstance(answer, Refused) and answer.kind == "stale":
            return answer
        return failure
