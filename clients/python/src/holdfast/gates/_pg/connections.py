"""Recognizes the application's connections, and opens the gate's own."""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeVar

from ..._time import now
from ...errors import Invalid
from . import blocking
from .adapter import Adapter, Status
from .django import Django
from .drivers import Psycopg, driver_adapter
from .sqlalchemy import SQLAlchemy

T = TypeVar("T")
Work = Callable[[Adapter], Awaitable[T]]

# Seconds since the transaction began. If it has written, since the session began.
_AGE = """SELECT extract(epoch FROM clock_timestamp() - CASE
    WHEN pg_current_xact_id_if_assigned() IS NULL THEN now()
    ELSE (SELECT backend_start FROM pg_stat_activity WHERE pid = pg_backend_pid())
    END)::float8"""


def already_in_transaction(adapter: Adapter) -> Invalid:
    """Return the error for a connection whose transaction belongs to other code."""
    advice = "commit or roll back first"
    if isinstance(adapter, Django):
        advice = "leave atomic(), and with ATOMIC_REQUESTS use @non_atomic_requests"
    elif isinstance(adapter, SQLAlchemy):
        advice += ", since any earlier statement begins one"
    return Invalid(
        "the connection is already in a transaction, which would commit after the "
        f"lock's release: take the lock outside the transaction ({advice})"
    )


def adapt(connection: Any, asynchronous: bool) -> Adapter:
    """Return the adapter for a connection or session, or raise `Invalid`."""
    adapter = _recognize(connection)
    name = type(connection).__name__
    if adapter is None:
        raise Invalid(
            f"{name} cannot hold a transaction: want one connection or session of "
            "Django, SQLAlchemy, psycopg or asyncpg, not a pool or an engine"
        )
    if adapter.asynchronous and not asynchronous:
        raise Invalid(f"{name} is asynchronous: use async with, or the _async method")
    if asynchronous and not adapter.asynchronous:
        raise Invalid(f"{name} blocks: use it in a thread, without async or await")
    return adapter


def _recognize(connection: Any) -> Adapter | None:
    def has(*names: str) -> bool:
        return all(hasattr(connection, name) for name in names)

    if isinstance(connection, type):
        return None
    if has("is_in_transaction"):  # first, as a released proxy has no other attribute
        return driver_adapter(connection)
    if has("in_atomic_block"):
        return Django(connection)
    if has("session_factory", "registry"):  # a scoped session
        return SQLAlchemy(connection())
    if has("in_transaction", "begin_nested"):
        return SQLAlchemy(connection)
    # The result of SQLAlchemy's raw_connection does not pass assignments on.
    return driver_adapter(getattr(connection, "driver_connection", connection))


class Source:
    """Provides the connections on which the gate itself works."""

    def __init__(self, connect: Any) -> None:
        self._connect = _connect_function(connect)
        self._known_asynchronous = inspect.iscoroutinefunction(connect)

    def open(self) -> contextlib.AbstractAsyncContextManager[Adapter]:
        """Open a blocking connection without a transaction."""
        started = now()
        opened = self._connect()
        if _is_asynchronous(opened):
            if inspect.iscoroutine(opened):
                opened.close()
            raise Invalid(
                "the gate's connections are asynchronous: use async with client.lock, "
                "gate.arm_async and gate.fenced"
            )
        return _borrow(opened, started)

    async def run(self, work: Work[T]) -> T:
        """Call `work` with a blocking connection."""
        async with self.open() as adapter:
            return await work(adapter)

    async def run_async(self, work: Work[T]) -> T:
        """Call `work` with a connection, on another thread if that one blocks."""
        started = now()

        async def run_on(opened: Any) -> T:
            async with _borrow(opened, started) as adapter:
                return await work(adapter)

        def in_thread() -> tuple[Any, list[T]]:
            opened = self._connect()
            if _is_asynchronous(opened):  # nothing has happened yet
                return opened, []
            try:
                return None, [blocking.run(run_on(opened))]
            finally:
                if hasattr(opened, "in_atomic_block"):
                    opened.close()  # Django closes only those of its own threads

        if self._known_asynchronous:
            return await run_on(self._connect())
        opened, results = await asyncio.to_thread(in_thread)
        if results:
            return results[0]
        self._known_asynchronous = True
        return await run_on(opened)


def _connect_function(source: Any) -> Callable[[], Any]:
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
            f"connect is a {type(source).__name__}: want Django's connection, an "
            "engine, a pool, or a function such as lambda: psycopg.connect(dsn)"
        )
    return function


def _is_asynchronous(opened: Any) -> bool:
    if isinstance(opened, contextlib.AbstractContextManager):
        return False
    return inspect.isawaitable(opened) or hasattr(type(opened), "__aenter__")


@contextlib.asynccontextmanager
async def _borrow(opened: Any, started: float) -> AsyncIterator[Adapter]:
    """Yield the connection that `connect` has produced, and close or return it."""
    asynchronous = _is_asynchronous(opened)
    async with contextlib.AsyncExitStack() as cleanup:
        lent = True
        if inspect.iscoroutine(opened):
            connection, lent = await opened, False
        elif asynchronous:
            connection = await cleanup.enter_async_context(opened)
        elif _recognize(opened) or not hasattr(opened, "__enter__"):
            connection, lent = opened, hasattr(opened, "in_atomic_block")
        else:
            connection = cleanup.enter_context(opened)
        adapter = adapt(connection, asynchronous)
        await _require_idle(adapter, started)
        if not lent and asynchronous:
            cleanup.push_async_callback(connection.close)
        elif not lent:
            cleanup.callback(connection.close)
        yield adapter


async def _require_idle(adapter: Adapter, started: float) -> None:
    """Commit the settings that `connect` has made, and refuse older transactions."""
    if not adapter.in_transaction():
        return
    if isinstance(adapter, Psycopg) and adapter.status() is Status.OPEN:
        row = await adapter.query(_AGE)
        if row and row[0] is not None and row[0] <= now() - started:
            return await adapter.commit_settings()
    raise already_in_transaction(adapter)
