"""The adapter for SQLAlchemy's connections and sessions."""

import abc
import contextlib
import contextvars
import functools
import importlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, TypeVar, cast

from ...errors import Invalid
from . import blocking, sessions
from .adapter import Adapter, Row, Status, plain_row, pyformat
from .tasks import SHUT_OUT

T = TypeVar("T")
_MAX_FLUSHES = 100  # as in Session.commit
# The events that precede a write.
_SESSION_EVENTS = ("do_orm_execute", "before_attach", "before_flush", "before_commit")
_CONNECTION_EVENTS = ("before_cursor_execute",)

# The blocking connections that a gate's `in_test` is using.
test_connections: list[Any] = []
job_scopes = contextvars.ContextVar[tuple[Any, ...]]("holdfast_jobs", default=())


class SQLAlchemy(Adapter):
    """A `Connection` or a `Session`, or the asyncio form of either."""

    reconnects = True
    drivers: str  # the supported ones, for messages

    def __init__(self, target: Any, engine: Any = None) -> None:
        self.asynchronous = hasattr(target, "run_sync")
        self.is_session = hasattr(target, "get_bind")
        self._target = target
        # The blocking object, which an asyncio one wraps.
        self._inner = target
        if self.asynchronous:
            name = "sync_session" if self.is_session else "sync_connection"
            self._inner = getattr(target, name)
        if self._inner is None:
            raise Invalid("the connection is not started: enter it with async with")
        self._transaction: Any = None
        self._driver: Any = None
        self._direct: Adapter | None = None
        self._engine = engine
        self._bind = self._inner
        if self.is_session:
            self._bind = sessions.bind_of(self._inner, engine)
        self.in_test = self._bind in test_connections
        self._listeners = contextlib.ExitStack()
        self._objection: Invalid | None = None

    @abc.abstractmethod
    def _adapt(self, driver: Any) -> Adapter | None:
        """Return the adapter for the driver's connection, if it is supported."""

    @abc.abstractmethod
    def _driver_status(self) -> Status:
        """Describe the transaction of the driver's connection."""

    def _is_failed_prepare(self, error: BaseException) -> bool:
        """Report whether the error has ended the first phase of a two-phase commit."""
        return False

    async def driver(self) -> Any:
        pooled = await self._run(lambda: self._connection().connection)
        self._driver = pooled.driver_connection
        if not self._adapt(self._driver):
            raise Invalid(
                f"the engine's driver is {type(self._driver).__module__}: "
                f"want {self.drivers}"
            )
        return self._driver

    def bind_and_session(self) -> tuple[Any, Any]:
        """Return the blocking engine or connection, and the session or None."""
        return self._bind, self._inner if self.is_session else None

    def in_transaction(self) -> bool:
        if self.is_session and self._inner.in_transaction():
            return True
        # A session does not commit the transaction of a connection that it joins.
        is_open = hasattr(self._bind, "in_transaction") and self._bind.in_transaction()
        return bool(is_open and not self.in_test)

    @contextlib.asynccontextmanager
    async def autocommit(self) -> AsyncIterator[None]:
        if self.in_test:
            # A savepoint keeps a refusal from aborting the test's transaction.
            await self.begin()
            try:
                yield
            except BaseException as error:
                await self.rollback(error)
                raise
            await self.commit()
            return
        # This bypasses SQLAlchemy, whose isolation_level would stay set on a lent
        # connection, and whose statements for asyncpg fail behind a pooler unless
        # they are in a transaction.
        try:
            direct = self._adapt(await self.driver())
            assert direct
            async with direct.autocommit():
                self._direct = direct
                yield
        finally:
            self._direct = None
            with contextlib.suppress(Exception):  # the first error says more
                await self._run(self._reset)

    async def query(self, sql: str, *parameters: str) -> Row | None:
        def execute() -> Row | None:
            connection = self._connection()
            if connection.dialect.driver == "asyncpg":
                result = connection.exec_driver_sql(sql, parameters)
            else:
                result = connection.exec_driver_sql(*pyformat(sql, parameters))
            return plain_row(result.first()) if result.returns_rows else None

        if self._direct:
            return await self._direct.query(sql, *parameters)
        return await self._run(execute)

    async def call(self, sql: str, *parameters: str) -> None:
        assert self._direct
        await self._direct.call(sql, *parameters)

    async def begin(self) -> None:
        nested = self.in_test and not self.is_session
        begin = self._inner.begin_nested if nested else self._inner.begin
        # As a context manager, it refuses statements once the transaction has ended.
        self._transaction = await self._run(lambda: begin().__enter__())

    def status(self) -> Status:
        if self.in_test and not self.is_session:
            if not self._transaction.is_active:
                return Status.ENDED
        elif self._inner.get_transaction() is not self._transaction:
            return Status.ENDED
        status = self._driver_status() if self._driver else Status.ENDED
        if status is not Status.LOST and not self._transaction.is_active:
            return Status.FAILED
        return status

    def in_savepoint(self) -> bool:
        return self._inner.get_nested_transaction() not in (None, self._transaction)

    async def flush(self) -> None:
        if self._objection:  # the block has caught it
            raise self._objection
        for _ in range(_MAX_FLUSHES):  # a flush's hooks can make new changes
            if not self.has_buffered_writes():
                break
            await self._run(self._inner.flush)

    def has_buffered_writes(self) -> bool:
        session = self._inner
        return self._can_load() and any((session.new, session.dirty, session.deleted))

    async def refresh(self) -> None:
        if self._can_load() and self._inner.identity_map:
            await self._run(functools.partial(sessions.refresh, self._inner))

    def refuse_old_reads(self) -> None:
        if not self.is_session:
            return
        if self._inner.dirty:  # possible with autobegin=False
            raise Invalid(
                "the session has changes to objects that it loaded before the fenced "
                "block: load and change them inside the block"
            )
        fenced = self._connection()

        def check(session: Any, transaction: Any, other: Any) -> None:
            if other is fenced or transaction.nested:
                return
            if sessions.bypasses_fence(session, fenced, other, self._engine):
                self._objection = Invalid(
                    "the session's get_bind or binds chose a replica or a second "
                    "connection in a fenced block: use a session of the primary alone"
                )
                raise self._objection

        self._listen("after_begin", check)

    async def shut_out(self, is_stray: Callable[[], bool]) -> None:
        def refuse(*_: object) -> None:
            if is_stray():
                raise Invalid(
                    "the fenced block that started this task has failed: await its "
                    "tasks inside the block, as asyncio.TaskGroup does"
                )

        def refuse_all(*_: object) -> None:
            raise Invalid(SHUT_OUT)

        # SQLAlchemy would replace the closed connection for their next statement.
        event = importlib.import_module("sqlalchemy.event")
        for name in _SESSION_EVENTS if self.is_session else _CONNECTION_EVENTS:
            event.listen(self._inner, name, refuse)
        # After the transaction's end, the pool may have lent it to other code.
        if self.status() is not Status.ENDED:
            direct = self._adapt(self._driver)
            assert direct
            # The program's own connection may have settings that a new one lacks.
            if self._bind is not self._bind.engine:
                event.listen(self._bind, "before_cursor_execute", refuse_all)
            await direct.shut_out(is_stray)

    async def commit_after(self, check: Callable[[], Awaitable[None]]) -> None:
        if self.status() is not Status.OPEN:
            await check()  # it names the cause
        await self._run(lambda: self._commit_after(check))

    def _commit_after(self, check: Callable[[], Any]) -> None:
        connection, dbapi = self._connection(), self._dbapi_connection()
        self.has_late_hooks = bool(connection.dispatch.commit) and not self.in_test
        checked = False

        def run_check(_: object = None) -> None:
            nonlocal checked
            if checked:  # a savepoint that was left open has its own event
                return
            if self.asynchronous:
                dbapi.run_async(lambda _: check())
            else:
                blocking.run(check())
            checked = True

        if self.is_session:
            self._listen("before_commit", run_check)  # the newest listener runs last
        else:
            run_check()
        try:
            self._transaction.commit()
        except BaseException as error:
            if not checked:
                raise
            # After a failed COMMIT, a connection keeps its transaction object.
            self.committed = self.in_test or connection.get_transaction() is None
            if self._is_failed_prepare(error):
                self.committed = False  # a failed PREPARE is rolled back at once
            if not self.committed:
                with contextlib.suppress(Exception):
                    dbapi.rollback()  # a listener may have prevented the COMMIT
            with contextlib.suppress(Exception):  # the first error says more
                self._exit(error)
            raise
        self._exit(None)

    async def commit(self) -> None:
        await self._run(lambda: self._exit(None))

    async def rollback(self, error: BaseException) -> None:
        await self._run(lambda: self._exit(error))

    def _can_load(self) -> bool:
        """Report whether this is a session, and the caller no hook of its flush."""
        return self.is_session and not self._inner._flushing

    def _listen(self, name: str, listener: Callable[..., None], on: Any = None) -> None:
        event = importlib.import_module("sqlalchemy.event")
        target = self._inner if on is None else on
        event.listen(target, name, listener)
        self._listeners.callback(event.remove, target, name, listener)

    def _exit(self, error: BaseException | None) -> None:
        self._listeners.close()
        try:
            self._transaction.__exit__(error and type(error), error, None)
        finally:
            if self._inner.get_transaction() is self._transaction:
                with contextlib.suppress(Exception):
                    self._inner.rollback()

    def _reset(self) -> None:
        """Tell SQLAlchemy what it has missed while it was bypassed."""
        if self._driver and self._driver_status() is Status.LOST:
            self._connection().invalidate()
        self._inner.rollback()

    def _connection(self) -> Any:
        if self.is_session:
            return self._inner.connection(bind_arguments={"bind": self._bind})
        return self._inner

    def _dbapi_connection(self) -> Any:
        return self._connection().connection.dbapi_connection

    async def _run(self, function: Callable[[], T]) -> T:
        if self.asynchronous:
            return cast(T, await self._target.run_sync(lambda _: function()))
        return function()
