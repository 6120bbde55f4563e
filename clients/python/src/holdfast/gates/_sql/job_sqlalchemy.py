"""Joins the connections of SQLAlchemy that a job's thread or task uses.

A session returns its connection to the pool at each commit. Leaving there would add
two round trips to every transaction, so the connection leaves when the job ends, or
before the pool lends it to other code.
"""

import asyncio
import contextlib
import functools
import importlib
import os
import threading
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast

from ...errors import HoldfastError
from . import blocking, joins
from .sqlalchemy import job_scopes

T = TypeVar("T")

_IMPORTER_PID = os.getpid()


class SQLAlchemyScope:
    """Covers every engine of one database. `bind` is an engine or a connection."""

    def __init__(self, run: joins.Run, bind: Any, session: Any) -> None:
        self.run = run
        self._address = _address(bind.engine.url)
        self._bind = bind
        self._session = session
        self._connections: weakref.WeakSet[Any] = weakref.WeakSet()
        self._listeners = contextlib.ExitStack()

    async def enter(self) -> None:
        _watch_library()
        await self._call(self._join_first)
        job_scopes.set((*_running(), self))

    async def exit(self) -> None:
        job_scopes.set(_running())
        self._listeners.close()
        await self._call(self._leave)

    def join(self, connection: Any) -> None:
        """Join a `Connection` if it leads to the job's database."""
        pooled = connection.connection
        joined = joins.find(pooled.driver_connection)
        if joined and self.run in joined.runs and connection in self._connections:
            return
        if _address(connection.engine.url) != self._address:
            return
        self._connections.add(connection)
        _join(self.run, pooled).engine = connection.engine
        self.run.destinations.add(_destination(self.run, pooled))

    def _join_first(self) -> None:
        # The given object is fenced in any context. FastAPI runs a blocking
        # dependency and its handler in different ones.
        if self._bind is not self._bind.engine:
            self._listen(self._bind, "before_cursor_execute", 0)
            return self.join(self._bind)
        if self._session:
            self._listen(self._session, "after_begin", 2)
            if self._session.in_transaction():
                return self.join(self._session.connection({"bind": self._bind}))
        with self._bind.connect() as connection:
            self.join(connection)

    def _leave(self) -> None:
        for connection in list(self._connections):
            if connection.closed or connection.invalidated:
                continue
            joined = joins.find(connection.connection.driver_connection)
            if joined and (connection is self._bind or joined.user == _user()):
                _leave_ended(connection, joined)
        engines = {joined.engine for joined in self.run.connections() if joined.engine}
        for engine in engines | {self._bind.engine}:
            with contextlib.suppress(Exception), contextlib.ExitStack() as taken:
                # Taking a connection makes it leave.
                available = getattr(engine.pool, "checkedin", None)
                for _ in range(available() if available else 1):
                    idle = any(not joined.user for joined in self.run.connections())
                    if idle and (not available or available()):
                        taken.enter_context(engine.connect())
        # The others stay fenced until their transactions end. Ask them directly
        # whether they are alive, since the pool may be empty.
        for joined in self.run.connections():
            try:
                if joined.user == _user():
                    _wait(joined.dbapi, joined.adapter.query("SELECT 1"))
                else:
                    self.run.lost_connection = True
            except Exception:
                self.run.lost_connection = True

    def _listen(self, target: Any, name: str, position: int) -> None:
        def listener(*arguments: Any) -> None:
            self.join(arguments[position])

        _library().event.listen(target, name, listener)
        self._listeners.callback(_library().event.remove, target, name, listener)

    async def _call(self, function: Callable[[], None]) -> None:
        if not self._bind.dialect.is_async:
            return function()
        session = importlib.import_module("sqlalchemy.ext.asyncio").AsyncSession()
        await session.run_sync(lambda _: function())


def _library() -> Any:
    return importlib.import_module("sqlalchemy")


def _running() -> tuple[SQLAlchemyScope, ...]:
    return tuple([scope for scope in job_scopes.get() if not scope.run.ended])


def _address(url: Any) -> tuple[object, ...]:
    options = [url.query.get(key) for key in ("host", "port", "service", "unix_socket")]
    return (url.get_backend_name(), url.host, url.port, url.database, *options)


def _user() -> object:
    try:
        return asyncio.current_task() or threading.get_ident()
    except RuntimeError:
        return threading.get_ident()


def _wait(dbapi: Any, coroutine: Coroutine[Any, Any, T]) -> T:
    if hasattr(dbapi, "run_async"):
        return cast(T, dbapi.run_async(lambda _: coroutine))
    return blocking.run(coroutine)


def _join(run: joins.Run, pooled: Any) -> joins.Joined:
    joined = _wait(pooled.dbapi_connection, run.join(pooled.driver_connection))
    joined.user, joined.dbapi = _user(), pooled.dbapi_connection
    return joined


def _destination(run: joins.Run, pooled: Any) -> object:
    adapter = run.dialect.driver(pooled.driver_connection)
    if adapter and "holdfast_destination" not in pooled.info:
        found = _wait(pooled.dbapi_connection, run.joiner.destination(adapter))
        pooled.info["holdfast_destination"] = found
    return pooled.info["holdfast_destination"]


def _leave_ended(connection: Any, joined: joins.Joined) -> None:
    with contextlib.suppress(Exception):  # then leaving fails too
        if joined.adapter.in_transaction():
            return
    dbapi = connection.connection.dbapi_connection
    if not _wait(dbapi, joined.leave(lambda run: run.ended)):
        connection.invalidate()


@functools.cache
def _watch_library() -> None:
    """Listeners stay, since SQLAlchemy cannot remove one while threads run it."""
    library = _library()
    library.event.listen(library.engine.Engine, "engine_connect", _on_use)
    library.event.listen(library.engine.Engine, "before_cursor_execute", _on_use)
    library.event.listen(library.pool.Pool, "connect", _on_connect)
    library.event.listen(library.pool.Pool, "checkout", _on_checkout)
    library.event.listen(library.pool.Pool, "checkin", _on_checkin)


def _on_use(connection: Any, *_: Any) -> None:
    for scope in _running():
        scope.join(connection)
    joined = joins.find(connection.connection.driver_connection)
    if joined and joined.runs[-1].ended:
        _leave_ended(connection, joined)


def _on_connect(dbapi: Any, record: Any) -> None:
    record.info["holdfast_pid"] = os.getpid()


def _on_checkout(dbapi: Any, record: Any, pooled: Any) -> None:
    replace = _library().exc.DisconnectionError  # the pool opens another connection
    driver, info = pooled.driver_connection, record.info
    joined = joins.find(driver)
    runs = [scope.run for scope in _running() if scope.run.dialect.driver(driver)]
    # This runs before the application's listeners, such as the fork check of
    # SQLAlchemy's manual, which sets "pid". Closing would end the parent's session.
    opener = info.get("holdfast_pid") or info.get("pid", _IMPORTER_PID)
    if (joined or runs) and opener != os.getpid():
        record.dbapi_connection = pooled.dbapi_connection = None
        raise replace("the connection may belong to the parent process")
    # asyncpg notices an eviction by itself, and `joins` then forgets the connection.
    if "holdfast_destination" in info and hasattr(driver, "is_closed"):
        if driver.is_closed():
            raise replace("the connection is closed")
    if joined and not _wait(dbapi, joined.leave(lambda run: run not in runs)):
        raise replace("the connection could not leave a job")
    try:
        for run in runs:
            if _destination(run, pooled) in run.destinations:
                _join(run, pooled)
    except HoldfastError:
        raise
    except Exception as error:
        raise replace(f"the connection could not join a job: {error}") from error


def _on_checkin(dbapi: Any, record: Any) -> None:
    joined = joins.find(record.driver_connection)
    if not joined:
        return
    joined.user = None
    # A task could be cancelled here, which would cost the pool one of its places.
    # So an asynchronous connection leaves at its next checkout.
    if not joined.adapter.asynchronous:
        if not blocking.run(joined.leave(lambda run: run.ended or not joined.engine)):
            record.invalidate()
