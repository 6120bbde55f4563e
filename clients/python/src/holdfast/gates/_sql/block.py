"""A transaction that ends normally only if it committed under current tokens."""

import abc
import asyncio
import contextlib
from typing import Any, NoReturn, TypeVar

from ..._grant import LockSet, Member
from ..._runtime.callbacks import warn
from ...errors import HoldfastError, Invalid, LockLost, Refused
from .._fence import Holder, note_refusal
from .adapter import Adapter, Status
from .connections import Source, Work, already_in_transaction
from .tasks import SHUT_OUT, StartedTasks

T = TypeVar("T")

_EXPLAIN_SECONDS = 5.0
ENDED_EARLY = (
    "the block must not commit or roll back its transaction by itself "
    "(whatever it committed stays)"
)
# What Django and SQLAlchemy raise for a statement after the transaction's end.
ORM_OBJECTIONS = (
    "TransactionManagementError",
    "InvalidRequestError",
    "PendingRollbackError",
)

# The running blocks of all gates, by the ID of their driver's connection.
_running: dict[int, "Block"] = {}


def running_on(driver: object) -> "Block | None":
    """Return the fenced block that a driver's connection is running, if any."""
    return _running.get(id(driver))


def holders_of(grant: Holder | LockSet) -> list[Holder]:
    """Return the members of a set, or else the one grant or token."""
    return list(grant) if isinstance(grant, LockSet) else [grant]


async def require_transaction(adapter: Adapter) -> None:
    """Raise `Invalid` if the next statement would commit by itself."""
    if await adapter.autocommits():
        raise Invalid("the connection is in autocommit mode: want a transaction")


class Block(abc.ABC):
    """One run of a fenced block. A subclass has a database's statements and errors."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._adapter: Adapter
        self._driver: Any = None
        self._caught_error = False
        self._carry_failure: Exception | None = None
        self._committing = False
        self._tasks: StartedTasks | None = None

    @abc.abstractmethod
    def _holders(self) -> list[Holder]:
        """Return the grants and tokens that the transaction carries."""

    @abc.abstractmethod
    async def _enter(self) -> None:
        """Add the tokens to a transaction that has just begun."""

    @abc.abstractmethod
    async def _seal(self) -> None:
        """Flush, and make sure that the open transaction still has the tokens."""

    @abc.abstractmethod
    def _translate(self, error: BaseException) -> BaseException:
        """Return the error to raise for one that has ended the block."""

    @abc.abstractmethod
    async def _translate_commit(self, error: Exception) -> BaseException:
        """Return the error to raise for one from COMMIT."""

    @abc.abstractmethod
    async def _explain(self, failure: BaseException) -> BaseException:
        """Return the refusal that a failed transaction hides, or else its failure."""

    async def _interrupt(self) -> None:
        """Stop a statement that the driver has left running."""

    def _last_error(self) -> str:
        """Return the connection's last error message, if the driver keeps it."""
        return ""

    def _watch_commit(self, cleanup: contextlib.ExitStack) -> None:
        """Collect what `_confirm` needs, until `cleanup` ends."""

    async def _confirm(self) -> None:
        """Raise if a COMMIT that reported no error has not done its job."""

    async def begin(self, adapter: Adapter, isolation: str | None = None) -> None:
        """Begin the transaction. Unless this raises, the caller must call `end`."""
        if adapter.in_transaction():
            raise already_in_transaction(adapter)
        self._adapter = adapter
        await adapter.begin()
        try:
            self._driver = await adapter.driver()
            await require_transaction(adapter)
            if isolation and not adapter.in_test:  # a test's transaction has begun
                await adapter.set_isolation(isolation)
            await self._enter()
            _running[id(self._driver)] = self
            adapter.refuse_old_reads()
            await adapter.refresh()
        except BaseException as error:
            _raise(await self._abort(error), error)
        if adapter.asynchronous and not adapter.in_test:
            self._tasks = StartedTasks()

    async def end(self, error: BaseException | None) -> None:
        """Commit, or roll back after the block's error and raise any better one."""
        if self._tasks:
            self._tasks.close()
        if error is None:
            await self._commit()
        elif (failure := await self._abort(error)) is not error:
            raise failure from error

    def _unregister(self) -> None:
        # After a stray commit, a pool may have passed the connection on.
        if _running.get(id(self._driver)) is self:
            del _running[id(self._driver)]

    async def _abort(self, error: BaseException) -> BaseException:
        """Roll back, and return the error to raise."""
        self._unregister()
        try:
            failure = self._translate(error)
            if self._driver and self._adapter.status() is not Status.ENDED:
                await self._interrupt()
        finally:
            await self._shut_out_tasks()
            with contextlib.suppress(Exception):  # the first error says more
                await self._adapter.rollback(error)
        return await self._verdict(failure)

    async def _shut_out_tasks(self) -> None:
        """After the transaction's end, their writes would commit without a check."""
        if self._tasks and self._tasks.are_running():
            with contextlib.suppress(Exception):  # the first error says more
                await self._adapter.shut_out(self._tasks.include_caller)
                if self._adapter.status() is Status.LOST:
                    warn(SHUT_OUT)

    async def _verdict(self, failure: BaseException) -> BaseException:
        verdict = await self._explain(failure)
        note_refusal(self._holders(), verdict)
        return verdict

    async def _prepare_commit(self) -> None:
        """Make sure that COMMIT can only commit the transaction that has the tokens.

        After an error that the block caught, it would roll back and succeed.
        """
        adapter = self._adapter
        if self._carry_failure:
            cause = f"carry failed, and the block caught that: {self._carry_failure}"
            raise Refused("aborted", cause) from self._carry_failure
        if (status := adapter.status()) is not Status.OPEN:
            raise self._failure_of(status, self._last_error())
        await self._seal()
        for holder in self._holders():
            _check_held(holder)

    async def _commit(self) -> None:
        adapter, listening = self._adapter, contextlib.ExitStack()

        async def check() -> None:
            await self._prepare_commit()
            self._unregister()
            if not adapter.in_test:
                self._watch_commit(listening)
            self._committing = True

        try:
            with listening:
                await adapter.commit_after(check)
        except BaseException as error:
            if not self._committing:
                _raise(await self._abort(error), error)
            if not isinstance(error, Exception):
                raise
            if not adapter.committed:
                await self._shut_out_tasks()
                _raise(await self._verdict(await self._translate_commit(error)), error)
            await self._confirm()
            error.add_note("raised by a hook, after the fenced block had committed")
            raise
        await self._confirm()

    def _failure_of(self, status: Status, detail: str) -> HoldfastError:
        if status is Status.LOST:
            return self._lost(detail)
        if status is Status.FAILED:
            return self._caught(detail)
        return Invalid(ENDED_EARLY)

    def _caught(self, detail: str) -> Refused:
        self._caught_error = True
        cause = "the block caught a database error, or asked for a rollback"
        return Refused("aborted", f"{cause}: {detail}" if detail else cause)

    def _lost(self, detail: str) -> Refused:
        cause = f"the connection was closed ({detail or 'no reason given'})"
        return Refused("aborted", cause)

    async def _ask(self, work: Work[T]) -> T | None:
        """Use the database after the transaction. Return None if that fails."""
        adapter = self._adapter
        with contextlib.suppress(Exception):
            usable = adapter.reconnects or adapter.status() is not Status.LOST
            source = None if usable else self._source.after_loss()
            if not adapter.asynchronous:
                return await (source.run(work) if source else work(adapter))
            async with asyncio.timeout(_EXPLAIN_SECONDS):
                return await (source.run_async(work) if source else work(adapter))
        return None


def _raise(failure: BaseException, cause: BaseException) -> NoReturn:
    if failure is cause:
        raise failure
    raise failure from cause


def _check_held(holder: Holder) -> None:
    if not isinstance(holder, Member):
        return
    try:
        holder.check()
    except LockLost as error:
        if error.cause == "released":
            error.add_note("take the lock outside the transaction that it protects")
        raise
