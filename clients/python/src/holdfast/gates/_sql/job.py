"""A scope that fences a job's connections, and leaves its transactions alone."""

import contextlib
import functools
import importlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Generic, Protocol, TypeVar

from ..._grant import LockSet, Member
from ..._runtime.values import describe
from ...errors import HoldfastError, Invalid, OutcomeUnknown, Refused
from .._fence import Holder, note_refusal, noting_refusal, token_of
from . import blocking, routers
from .adapter import Adapter
from .block import holders_of
from .connections import Source
from .job_django import DjangoScope
from .job_sqlalchemy import SQLAlchemyScope
from .joins import Joiner, Run
from .sqlalchemy import SQLAlchemy

C = TypeVar("C")


class _Scope(Protocol):
    """Finds the connections that a job uses through one library."""

    async def enter(self) -> None:
        """Join them, now and whenever the job opens another."""

    async def exit(self) -> None:
        """Make them leave. It is also called after `enter` has failed."""


class _DriverScope:
    def __init__(self, run: Run, driver: Any) -> None:
        self._run = run
        self._driver = driver

    async def enter(self) -> None:
        await self._run.join(self._driver)

    async def exit(self) -> None:
        for joined in self._run.connections():
            await joined.finish(self._run)


class Job(Generic[C]):
    """The context manager of a gate's `job`. It yields the connection."""

    def __init__(
        self,
        source: Source,
        joiner: Joiner,
        connection: C,
        grant: Holder | LockSet,
        trust_proxy: bool,
    ) -> None:
        if not isinstance(trust_proxy, bool):
            raise Invalid(f"trust_proxy is {describe(trust_proxy)}: want True or False")
        self._source = source
        self._connection = connection
        self._holders = holders_of(grant)
        tokens = [token_of(holder) for holder in self._holders]
        self._run = Run(source.dialect, joiner, tokens, trust_proxy)
        self._entered = False
        self._scope: _Scope | None = None
        self._test_adapter: Adapter | None = None
        self._watches = contextlib.ExitStack()

    def __enter__(self) -> C:
        with noting_refusal(*self._holders):
            blocking.run(self._enter(asynchronous=False))
        return self._connection

    def __exit__(self, *exc_info: Any) -> None:
        with noting_refusal(*self._holders):
            blocking.run(self._exit(exc_info[1], asynchronous=False))

    async def __aenter__(self) -> C:
        try:
            await self._from_task(self._enter)
        except BaseException as error:
            # Cancelling the task does not stop Django's thread from joining.
            if not isinstance(error, Exception) and not self._run.ended:
                await self.__aexit__(None, error)
            raise
        return self._connection

    async def __aexit__(self, *exc_info: Any) -> None:
        await self._from_task(functools.partial(self._exit, exc_info[1]))

    async def _from_task(
        self, step: Callable[[bool], Coroutine[Any, Any, None]]
    ) -> None:
        with noting_refusal(*self._holders):
            if not hasattr(self._connection, "in_atomic_block"):
                return await step(True)
            # Django runs a task's queries on this thread.
            in_thread = importlib.import_module("asgiref.sync").sync_to_async
            await in_thread(lambda: blocking.run(step(False)))()

    async def _enter(self, asynchronous: bool) -> None:
        if self._entered:
            raise Invalid("this scope was entered before: call job for each run")
        self._entered = True
        self._scope = await self._new_scope(asynchronous)
        if self._scope:
            await self._enter_scope(self._scope)
        else:
            await self._check(asynchronous)
        target: Any = self._connection
        if hasattr(target, "in_atomic_block"):
            routers.watch(target.alias, target.vendor, self._watches)

    async def _enter_scope(self, scope: _Scope) -> None:
        try:
            await scope.enter()
        except BaseException:
            self._run.ended = True
            await scope.exit()
            raise

    async def _new_scope(self, asynchronous: bool) -> _Scope | None:
        """Return None inside a test's transaction, whose marks nobody else can see."""
        source, target = self._source, self._connection
        if hasattr(target, "raw_connection"):  # an engine
            if hasattr(target, "sync_engine") != asynchronous:
                raise Invalid("use async with for an AsyncEngine, and only for that")
            if source.is_in_test:
                return None
            engine = getattr(target, "sync_engine", target)
            return SQLAlchemyScope(self._run, engine, None)
        adapter = source.dialect.adapt(target, asynchronous, source.engine)
        if adapter.in_test:
            self._test_adapter = adapter
            return None
        if isinstance(adapter, SQLAlchemy):
            return SQLAlchemyScope(self._run, *adapter.bind_and_session())
        if hasattr(target, "in_atomic_block"):
            return DjangoScope(self._run, target)
        return _DriverScope(self._run, await adapter.driver())

    async def _exit(self, error: BaseException | None, asynchronous: bool) -> None:
        note_refusal(self._holders, error)
        run = self._run
        run.ended = True
        self._watches.close()
        if self._scope:
            await self._scope.exit()
        if error is None:
            if run.lost_connection:
                await self._check_after_loss(asynchronous)
            elif not self._scope and not self._test_is_in_transaction():
                await self._check(asynchronous)
            if run.failure:
                raise run.failure
        elif isinstance(error, Exception) and not isinstance(error, HoldfastError):
            try:
                if run.lost_connection:
                    await self._check_after_loss(asynchronous)
            except OutcomeUnknown:
                pass  # the job's error says more
            except HoldfastError as verdict:
                raise verdict from error

    def _test_is_in_transaction(self) -> bool:
        return bool(self._test_adapter and self._test_adapter.in_transaction())

    async def _check_after_loss(self, asynchronous: bool) -> None:
        """Raise if a successor may have closed one of the job's connections."""
        try:
            await self._check(asynchronous)
        except Refused:
            raise
        except Exception as error:
            cause = "the job lost a connection, and its token cannot be checked"
            raise OutcomeUnknown(f"{cause}: {error}") from error
        # A successor can end connections, and then fail to raise the mark.
        for holder in self._holders:
            if isinstance(holder, Member):
                holder.check()

    def _check(self, asynchronous: bool) -> Awaitable[None]:
        async def work(adapter: Adapter) -> None:
            for token in self._run.tokens:
                await self._run.joiner.check(adapter, token)

        if self._test_adapter:
            return work(self._test_adapter)
        source = self._source.after_loss()
        return source.run_async(work) if asynchronous else source.run(work)
