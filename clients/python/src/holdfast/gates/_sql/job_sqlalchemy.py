"""Joins the connections of SQLAlchemy that a job's thread or task uses.

A session returns its connection to the pool at each commit. Leaving there would add
two round trips to every transaction, so the connection leaves when the job ends, or
before the pool lends it to other code.
"""

import asyncio
import contextlib
import contextvars
import functools
import gc
import importlib
import threading
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast

from . import blocking, joins

T = TypeVar("T")

_scopes: contextvars.ContextVar[tuple["SQLAlchemyScope", ...]]
_scopes = contextvars.ContextVar("holdfast_jobs", default=())
# Listeners stay, since SQLAlchemy cannot remove one while other threads run it.
_watched: weakref.WeakSet[Any] = weakref.WeakSet()
# The scopes of all threads and tasks.
_open: set["SQLAlchemyScope"] = set()
# It is replaced whenever a pool opens its first connection.
_generation = object()


class SQLAlchemyScope:
    """Covers every engine of one database. `bind` is an engine or a connection."""

    def __init__(self, run: joins.Run, bind: Any, session: Any) -> None:
        self.run = run
        self.address = _address(bind.engine.url)
        self._bind = bind
        self._session = session
        # An engine that the job drops must live until its connections have left.
        self.engines: set[Any] = set()
        self._connections: weakref.WeakSet[Any] = weakref.WeakSet()
        self._listeners = contextlib.ExitStack()

    async def enter(self) -> None:
        _watch_library()
        _open.add(self)
        self.watch_pools()
        _scopes.set((*_running(), self))
        # The given object is fenced in any context. FastAPI runs a blocking
        # dependency and its handler in different ones.
        if self._bind is not self._bind.engine:
            self._listen(self._bind, "before_cursor_execute", 0)
        elif self._session:
            self._listen(self._session, "after_begin", 2)
        await self._call(self._join_first)

    async def exit(self) -> None:
        _scopes.set(_running())
        _open.discard(self)
        self._listeners.close()
        await self._call(self._leave)

    def watch_pools(self) -> None:
        """Catch raw connections, whose statements SQLAlchemy does not report."""
        for engine in _all_engines(_generation):
            if _address(engine.url) == self.address:
                _watch_pool(engine)

    def join(self, connection: Any) -> None:
        """Join a `Connection` if it leads to the job's database."""
        pooled = connection.connection
        joined = joins.find(pooled.driver_connection)
        if joined and self.run in joined.runs and connection in self._connections:
            return
        if _address(connection.engine.url) != self.address:
            return
        _watch_pool(connection.engine)
        self.engines.add(connection.engine)
        self._connections.add(connection)
        _join(self.run, pooled)

    def _join_first(self) -> None:
        if self._bind is not self._bind.engine:
            return self.join(self._bind)
        if self._session and self._session.in_transaction():
            bind = {"bind": self._bind}
            return self.join(self._session.connection(bind_arguments=bind))
        _watch_pool(self._bind)
        with self._bind.connect() as connection:
            self.join(connection)

    def _leave(self) -> None:
        for connection in list(self._connections):
            if connection.closed or connection.invalidated:
                continue
            joined = joins.find(connection.connection.driver_connection)
            if joined and (connection is self._bind or joined.user == _user()):
                _leave_ended(connection, joined)
        for engine in list(self.engines):
            with contextlib.suppress(Exception), contextlib.ExitStack() as taken:
                # Taking a connection makes it leave.
                available = getattr(engine.pool, "checkedin", None)
                for _ in range(available() if available else 1):
                    idle = any(not joined.user for joined in self.run.connections())
                    if idle and (not available or available()):
                        taken.enter_context(engine.connect())
        # The others stay fenced until their transactions end.
        if self.run.connections():
            self.run.lost_connection |= not self._are_alive()

    def _are_alive(self) -> bool:
        """Ask the remaining connections themselves, since the pool may be empty."""
        for joined in self.run.connections():
            if joined.user != _user():
                return False
            try:
                _wait(joined.dbapi, joined.adapter.query("SELECT 1"))
            except Exception:
                return False
        return True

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
    return tuple([scope for scope in _scopes.get() if not scope.run.ended])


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


def _join(run: joins.Run, pooled: Any) -> None:
    joined = _wait(pooled.dbapi_connection, run.join(pooled.driver_connection))
    joined.user, joined.dbapi = _user(), pooled.dbapi_connection


def _leave_ended(connection: Any, joined: joins.Joined) -> None:
    with contextlib.suppress(Exception):  # then leaving fails too
        if joined.adapter.in_transaction():
            return
    dbapi = connection.connection.dbapi_connection
    if not _wait(dbapi, joined.leave(lambda run: run.ended)):
        connection.invalidate()


@functools.cache
def _watch_library() -> None:
    """Catch connections that were taken before the scope, and new engines."""
    engines = _library().engine.Engine
    _library().event.listen(engines, "before_cursor_execute", _on_statement)
    _library().event.listen(engines, "first_connect", _on_first_connect)


@functools.lru_cache(maxsize=1)
def _all_engines(generation: object) -> weakref.WeakSet[Any]:
    """Search the heap, since SQLAlchemy has no list of engines.

    A listener on all pools could not tell which engine a connection belongs to, and
    would use the connection before the application's listeners have checked it.
    """
    kind = _library().engine.Engine
    found = [item for item in gc.get_referrers(kind) if type(item) is kind]
    # Another thread may still be constructing one.
    return weakref.WeakSet(engine for engine in found if hasattr(engine, "dialect"))


def _on_first_connect(*_: Any) -> None:
    global _generation
    _generation = object()
    for scope in list(_open):
        scope.watch_pools()


def _on_statement(connection: Any, *_: Any) -> None:
    for scope in _scopes.get():
        if not scope.run.ended:
            scope.join(connection)
    joined = joins.find(connection.connection.driver_connection)
    if joined and joined.runs[-1].ended:
        _leave_ended(connection, joined)


def _watch_pool(engine: Any) -> None:
    # An engine shares its dialect and its pool with those of execution_options().
    if engine.dialect not in _watched:
        on_checkout = functools.partial(_on_checkout, engine)
        _library().event.listen(engine, "checkout", on_checkout)
        _library().event.listen(engine, "checkin", _on_checkin)
        _watched.add(engine.dialect)


def _on_checkout(engine: Any, dbapi: Any, record: Any, pooled: Any) -> None:
    # asyncpg notices an eviction by itself, and `joins` then forgets the connection.
    if engine.driver == "asyncpg" and pooled.driver_connection.is_closed():
        raise _library().exc.DisconnectionError("the connection is closed")
    scopes = [scope for scope in _running() if scope.address == _address(engine.url)]
    runs = [scope.run for scope in scopes]
    joined = joins.find(pooled.driver_connection)
    if joined and not _wait(dbapi, joined.leave(lambda run: run not in runs)):
        # The pool then opens another connection.
        raise _library().exc.DisconnectionError("the connection could not leave a job")
    for scope in scopes:
        scope.engines.add(engine)
        _join(scope.run, pooled)


def _on_checkin(dbapi: Any, record: Any) -> None:
    joined = joins.find(record.driver_connection)
    if not joined:
        return
    joined.user = None
    # A task could be cancelled here, which would cost the pool one of its places.
    # So an asynchronous connection leaves at its next checkout.
    if not joined.adapter.asynchronous:
        if not blocking.run(joined.leave(lambda run: run.ended)):
            record.invalidate()
