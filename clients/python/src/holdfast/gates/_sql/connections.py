"""Recognizes the application's connections, and opens the gate's own."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from ..._arming.attempt import Attempt, Obstacle, Setback
from ..._runtime.time import now
from ...errors import Invalid
from . import blocking, pools
from .adapter import Adapter
from .django import Django
from .pool_wait import PoolWait, PoolWaits
from .sqlalchemy import SQLAlchemy, job_scopes, test_connections
from .watchdog import Deadline

T = TypeVar("T")
Work = Callable[[Adapter], Awaitable[T]]


def already_in_transaction(adapter: Adapter) -> Invalid:
    """Return the error for a connection whose transaction belongs to other code."""
    advice = "commit or roll back first"
    if isinstance(adapter, Django):
        advice = (
            "leave atomic(): in a viewset or the admin, move both to "
            "transaction.on_commit() or a middleware, and exempt a function view "
            "with @non_atomic_requests"
        )
    elif isinstance(adapter, SQLAlchemy):
        advice += ", since any earlier statement begins one; in tests, see gate.in_test"
    return Invalid(
        "the connection is already in a transaction, which would commit after the "
        f"lock's release: take the lock outside the transaction ({advice}); "
        "fenced blocks do not nest, so take several locks with lock_all"
    )


@dataclass(frozen=True)
class Dialect:
    """The adapters for one kind of database."""

    django: Callable[[Any], Adapter]
    sqlalchemy: Callable[[Any, Any], Adapter]
    driver: Callable[[Any], Adapter | None]
    # What error messages recommend.
    drivers: str
    sources: str

    def adapt(self, connection: Any, asynchronous: bool, engine: Any = None) -> Adapter:
        """Return the adapter for a connection or session, or raise `Invalid`.

        `engine` chooses between the binds of a session.
        """
        adapter = self.recognize(connection, engine)
        name = type(connection).__name__
        if adapter is None:
            raise Invalid(
                f"{name} cannot hold a transaction: want one connection or session of "
                f"Django, SQLAlchemy, {self.drivers}, not a pool or an engine"
            )
        if adapter.asynchronous and not asynchronous:
            raise Invalid(
                f"{name} is asynchronous: use async with, or the _async method"
            )
        if asynchronous and not adapter.asynchronous:
            raise Invalid(f"{name} blocks: use it in a thread, without async or await")
        return adapter

    def recognize(self, connection: Any, engine: Any = None) -> Adapter | None:
        """Return the adapter for a connection or session, or else None."""

        def has(*names: str) -> bool:
            return all(hasattr(connection, name) for name in names)

        if isinstance(connection, type):
            return None
        if type(connection).__module__ == "psycopg":
            return self.driver(connection)
        if has("is_in_transaction"):  # early: a released proxy has no other attribute
            return self.driver(connection)
        if has("in_atomic_block"):
            return self.django(connection)
        if has("session_factory", "registry"):  # a scoped session
            return self.sqlalchemy(connection(), engine)
        if has("in_transaction", "begin_nested"):
            return self.sqlalchemy(connection, engine)
        # The result of SQLAlchemy's raw_connection does not pass assignments on.
        return self.driver(getattr(connection, "driver_connection", connection))


class Source:
    """Provides the connections on which the gate itself works."""

    def __init__(self, dialect: Dialect, connect: Any, wait: float | None) -> None:
        self.dialect = dialect
        self._connect = _connect_function(connect, dialect)
        self._waits = PoolWaits(wait)
        self._known_asynchronous = inspect.iscoroutinefunction(connect)
        self._test_connection: Any = None
        self._pool: Any = None  # of psycopg
        self.engine: Any = None  # of SQLAlchemy, in its blocking form
        owner: Any = getattr(self._connect, "__self__", None)
        if hasattr(owner, "raw_connection"):
            self.engine = getattr(owner, "sync_engine", owner)
            self._known_asynchronous = self.engine is not owner
            pools.count_returns(self.engine)
        # A subclass may set its connections up in a method of its own.
        elif str(getattr(self._connect, "__module__", "")).startswith("psycopg_pool."):
            if self._connect == getattr(owner, "connection", None):
                self._pool = owner
                self._known_asynchronous = hasattr(owner, "__aenter__")

    @property
    def is_in_test(self) -> bool:
        """Whether `in_test` is in force."""
        return self._test_connection is not None

    @contextlib.contextmanager
    def in_test(self, connection: Any) -> Iterator[None]:
        """Work inside the transaction of one connection of SQLAlchemy."""
        inner = getattr(connection, "sync_connection", connection)
        if not hasattr(inner, "exec_driver_sql") or not inner.in_transaction():
            raise Invalid("want a Connection of SQLAlchemy that is in a transaction")
        previous, self._test_connection = self._test_connection, connection
        test_connections.append(inner)
        try:
            yield
        finally:
            test_connections.remove(inner)
            self._test_connection = previous

    async def open(
        self, cleanup: contextlib.ExitStack, wait: PoolWait | None = None
    ) -> Adapter:
        """Open a blocking connection without a transaction, until `cleanup` ends.

        Without `wait`, it is for the application, and only the pool's timeout applies.
        """
        if self._test_connection:
            return self.dialect.adapt(self._test_connection, asynchronous=False)
        opened = None
        if not self._known_asynchronous:
            opened = await self._open(cleanup, wait)
        if isinstance(opened, Adapter):
            return opened
        if inspect.iscoroutine(opened):
            opened.close()
        raise Invalid(
            "the gate's connections are asynchronous: use async with client.lock, "
            "gate.arm_async and gate.fenced"
        )

    async def run(self, work: Work[T], attempt: Attempt | None = None) -> T:
        """Call `work` with a blocking connection."""
        wait = self._waits.begin(attempt or Attempt())
        with contextlib.ExitStack() as cleanup:
            return await work(await self.open(cleanup, wait))

    async def run_async(self, work: Work[T], attempt: Attempt | None = None) -> T:
        """Call `work` with a connection, on another thread if that one blocks."""
        wait = self._waits.begin(attempt or Attempt())

        async def in_thread() -> tuple[Any, list[T]]:
            with contextlib.ExitStack() as cleanup:
                opened = await self._open(cleanup, wait)
                if not isinstance(opened, Adapter):  # nothing has happened yet
                    return opened, []
                if isinstance(opened, Django):
                    # Django closes only the connections of its own threads.
                    cleanup.callback(opened.close)
                return None, [await work(opened)]

        if self._test_connection:
            return await work(self.dialect.sqlalchemy(self._test_connection, None))
        if self._known_asynchronous:
            return await self._run_on(self._connect(), work, wait)
        opened, results = await asyncio.to_thread(lambda: blocking.run(in_thread()))
        if results:
            return results[0]
        self._known_asynchronous = True
        return await self._run_on(opened, work, wait)

    def after_loss(self) -> "Source":
        """Return the source for a caller that still holds a closed connection.

        psycopg's pool replaces a connection only after it gets it back, so a full
        pool could not lend the one that explains the loss.
        """
        pool = self._pool
        if not pool or pool.get_stats()["pool_available"]:
            return self
        connect = pools.direct_connect(pool, round(self._waits.seconds) + 1)
        return Source(self.dialect, connect, self._waits.limit) if connect else self

    async def _open(self, cleanup: contextlib.ExitStack, wait: PoolWait | None) -> Any:
        """Return a blocking adapter, or else the asynchronous result of `connect`."""
        if wait:  # the gate's own work is no part of a job
            cleanup.callback(job_scopes.reset, job_scopes.set(()))
        if self._pool:
            taken = await pools.take_from_psycopg(self._pool, wait)
            cleanup.callback(self._pool.putconn, taken)
            return self.dialect.adapt(taken, asynchronous=False)
        started, must_close = now(), False
        if wait and self.engine and pools.may_queue(self.engine):
            opened = pools.take_from_engine(self.engine, self._connect, wait)
        else:
            with self._watching():
                opened = self._connect()
        if _is_asynchronous(opened):
            return opened
        if hasattr(opened, "in_atomic_block"):
            if wait:
                await pools.await_django(opened, wait)
        elif self.dialect.recognize(opened) or not hasattr(opened, "__enter__"):
            must_close = True
        else:
            with self._watching():
                opened = cleanup.enter_context(opened)
        adapter = self.dialect.adapt(opened, asynchronous=False)
        with adapter.limit_silence(wait.attempt) if wait else contextlib.nullcontext():
            await _require_idle(adapter, started)
        if must_close:
            cleanup.callback(opened.close)
        return adapter

    def _watching(self) -> Deadline:
        """Report a wait in the application's function, which cannot be interrupted."""
        return Deadline(self._waits.seconds, self._waits.advise)

    async def _run_on(self, opened: Any, work: Work[T], wait: PoolWait) -> T:
        """Call `work` with an asynchronous connection, and close or return it."""
        started, must_close = now(), inspect.iscoroutine(opened)
        async with contextlib.AsyncExitStack() as cleanup:
            cleanup.callback(job_scopes.reset, job_scopes.set(()))  # as in _open
            if must_close:
                connection = await _log_in(opened, wait.attempt)
            else:
                connection = await self._enter(opened, cleanup, wait)
            adapter = self.dialect.adapt(connection, asynchronous=True)
            await _require_idle(adapter, started)
            if must_close:
                cleanup.push_async_callback(connection.close)
            return await work(adapter)

    async def _enter(
        self, lender: Any, cleanup: contextlib.AsyncExitStack, wait: PoolWait
    ) -> Any:
        take = functools.partial(cleanup.enter_async_context, lender)
        if self._pool:
            return await pools.take_from_async_psycopg(self._pool, take, wait)
        if self.engine:
            return await pools.take_from_async_engine(self.engine, take, wait)
        return await pools.take_from_lender(take, wait)


async def _log_in(connecting: Awaitable[Any], attempt: Attempt) -> Any:
    try:
        return await connecting
    except TimeoutError as error:
        # This is asyncpg's error for a silent server. Elsewhere, the same type can
        # come from a pool's own limit or a signal handler, which must end the call.
        attempt.report(Setback(error, Obstacle.UNREACHABLE))
        raise


def _connect_function(source: Any, dialect: Dialect) -> Callable[[], Any]:
    if hasattr(source, "in_atomic_block"):
        return lambda: source
    function: Callable[[], Any] = source
    if hasattr(source, "raw_connection"):  # an engine of SQLAlchemy
        function = source.connect
    elif hasattr(source, "get_stats"):  # a pool of psycopg
        function = source.connection
    elif hasattr(source, "get_idle_size"):  # a pool of asyncpg
        function = source.acquire
    elif not callable(source) or hasattr(source, "session_factory"):
        raise Invalid(
            f"connect is a {type(source).__name__}: want Django's connection, "
            f"{dialect.sources}"
        )
    return function


def _is_asynchronous(opened: Any) -> bool:
    if isinstance(opened, contextlib.AbstractContextManager):
        return False
    return inspect.isawaitable(opened) or hasattr(type(opened), "__aenter__")


async def _require_idle(adapter: Adapter, started: float) -> None:
    """Commit the settings that `connect` has made, and refuse older transactions."""
    if adapter.in_transaction() and not await adapter.commit_settings(started):
        raise already_in_transaction(adapter)
