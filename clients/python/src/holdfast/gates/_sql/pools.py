"""Takes a connection from each library's pool, within the limits of a `PoolWait`."""

import asyncio
import concurrent.futures
import contextvars
import functools
import importlib
import inspect
import threading
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

from ...errors import Unavailable
from .pool_wait import PoolWait

Take = Callable[[], Awaitable[Any]]

_PROBE_SECONDS = 2


class _Expired(Exception):
    """A wait is over."""


class _Returns:
    """Counts the connections that have come back to a pool of SQLAlchemy."""

    count = 0

    def add(self, *_: object) -> None:
        self.count += 1


_returns: "weakref.WeakKeyDictionary[Any, _Returns]" = weakref.WeakKeyDictionary()


def is_refusal(error: BaseException) -> bool:
    """Report whether psycopg2's pool, which has no queue, is fully in use."""
    return type(error).__module__ == "psycopg2.pool" and "exhausted" in str(error)


async def take_from_psycopg(pool: Any, wait: PoolWait | None) -> Any:
    """Return a connection of psycopg's blocking pool. The caller must put it back."""
    if wait is None or pool.timeout <= wait.waits.seconds:
        return pool.getconn()
    _watch_psycopg(pool, wait)
    longest = min(wait.longest(), pool.timeout)
    try:
        if longest <= wait.seconds or pool.get_stats()["pool_available"]:
            return pool.getconn(wait.seconds)
        return _on_thread(lambda: pool.getconn(longest), pool.putconn, wait)
    except Exception as error:
        if not isinstance(error, _Expired) and not _is_pool_timeout(error):
            raise
    raise await _psycopg_failure(pool, wait)


async def take_from_async_psycopg(pool: Any, take: Take, wait: PoolWait) -> Any:
    """Await `take`, which gets a connection of psycopg's asynchronous pool."""
    _watch_psycopg(pool, wait)
    try:
        return await _in_task(take, wait)
    except _Expired:
        pass
    raise await _psycopg_failure(pool, wait)


async def await_django(connection: Any, wait: PoolWait) -> None:
    """Wait until Django's pool lends connections, if this thread needs one."""
    pool = None if connection.connection else getattr(connection, "pool", None)
    if pool and not pool.closed and not pool.get_stats()["pool_available"]:
        pool.putconn(await take_from_psycopg(pool, wait))


def direct_connect(pool: Any, timeout: int) -> Callable[[], Any] | None:
    """Return a function that connects as psycopg's pool does, if that is possible."""
    if callable(pool.conninfo) or callable(pool.kwargs):
        return None
    options = {"connect_timeout": timeout, **(pool.kwargs or {})}
    return functools.partial(pool.connection_class.connect, pool.conninfo, **options)


def may_queue(engine: Any) -> bool:
    """Report whether all regular connections of SQLAlchemy's pool are in use."""
    pool = engine.pool
    return hasattr(pool, "overflow") and pool.checkedout() >= pool.size() > 0


def count_returns(engine: Any) -> _Returns:
    """Start counting for an engine's pool, unless that has happened.

    The listener stays, since SQLAlchemy cannot remove one while threads run it.
    """
    new = _Returns()
    if not hasattr(engine.pool, "overflow"):
        return new
    returns = _returns.setdefault(engine.pool, new)
    if returns is new:
        event = importlib.import_module("sqlalchemy.event")
        event.listen(engine.pool, "checkin", new.add)
    return returns


def take_from_engine(engine: Any, connect: Callable[[], Any], wait: PoolWait) -> Any:
    """Call `connect`, which gets a connection of SQLAlchemy's blocking pool."""
    _watch_engine(engine, wait)
    try:
        return _on_thread(connect, lambda connection: connection.close(), wait)
    except _Expired:
        raise wait.failure() from None


async def take_from_async_engine(engine: Any, take: Take, wait: PoolWait) -> Any:
    """Await `take`, which gets a connection of SQLAlchemy's asynchronous pool."""
    if not may_queue(engine):
        return await take()
    _watch_engine(engine, wait)
    return await take_from_lender(take, wait)


async def take_from_lender(take: Take, wait: PoolWait) -> Any:
    """Await `take`, which gets a connection of asyncpg's pool or of any other."""
    try:
        connection = await _in_task(take, wait)
    except _Expired:
        raise wait.failure() from None
    wait.waits.served += 1
    return connection


def _watch_psycopg(pool: Any, wait: PoolWait) -> None:
    def count_served() -> int:
        stats = pool.get_stats()
        unserved = stats.get("requests_waiting", 0) + stats.get("requests_errors", 0)
        return int(stats.get("requests_num", 0) - unserved)

    wait.watch(count_served, pool.timeout)


def _watch_engine(engine: Any, wait: PoolWait) -> None:
    returns = count_returns(engine)
    wait.watch(lambda: returns.count, engine.pool.timeout())


async def _psycopg_failure(pool: Any, wait: PoolWait) -> Unavailable:
    """Return the error for a wait that is over.

    The pool connects in the background. To its callers, a wrong password and a
    stopped database look like a full pool, so this tries one login of its own.
    """
    stats = pool.get_stats()
    can_connect = "connections_ms" in stats and not stats.get("connections_errors")
    connect = direct_connect(pool, _PROBE_SECONDS)
    if can_connect or wait.is_serving or not wait.may_retry or not connect:
        return wait.failure()
    try:
        if inspect.isawaitable(connection := connect()):
            await (await connection).close()
        else:
            connection.close()
    except Exception as error:
        failure = Unavailable(
            f"the gate got no database connection, as its pool cannot log in: {error}"
        )
        failure.__cause__ = error
        return failure
    return wait.failure()


def _is_pool_timeout(error: BaseException | None) -> bool:
    name, module = type(error).__name__, type(error).__module__
    return name == "PoolTimeout" or (name, module) == ("TimeoutError", "sqlalchemy.exc")


def _on_thread(
    take: Callable[[], Any], put_back: Callable[[Any], object], wait: PoolWait
) -> Any:
    """Call `take` on another thread, which keeps its place in the pool's queue."""
    result: concurrent.futures.Future[Any] = concurrent.futures.Future()

    def run() -> None:
        try:
            result.set_result(take())
        except BaseException as error:
            result.set_exception(error)

    def discard(_: object) -> None:
        if not result.exception():
            put_back(result.result())

    target = functools.partial(contextvars.copy_context().run, run)
    threading.Thread(target=target, name="holdfast-gate", daemon=True).start()
    try:
        seconds = wait.seconds
        while not concurrent.futures.wait([result], seconds).done:
            if not (seconds := wait.extend()):
                raise _Expired
    except BaseException:
        result.add_done_callback(discard)
        raise
    if wait.is_extended and _is_pool_timeout(result.exception()):
        raise _Expired
    return result.result()


async def _in_task(take: Take, wait: PoolWait) -> Any:
    """Await `take` in the calling task, to which a lender may bind its connection."""
    loop, limit = asyncio.get_running_loop(), asyncio.timeout(None)
    timer: asyncio.TimerHandle

    def review() -> None:
        nonlocal timer
        if seconds := wait.extend():
            timer = loop.call_later(seconds, review)
        else:
            limit.reschedule(loop.time())

    timer = loop.call_later(wait.seconds, review)
    try:
        async with limit:
            return await take()
    except Exception as error:
        if limit.expired() or wait.is_extended and _is_pool_timeout(error):
            raise _Expired from None
        raise
    finally:
        timer.cancel()
