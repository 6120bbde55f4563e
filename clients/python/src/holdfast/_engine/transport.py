"""Connects the session rules to the database."""

import json
from collections.abc import Callable

from .._config.postgres import PostgresAddress
from .._config.settings import Settings
from .._rpc.replies import Message, NoAnswer, Retry, SessionLost
from .._rpc.transport import Result
from .._runtime.native import SimpleQueue, take
from .._runtime.worker import Worker
from ..errors import HoldfastError
from . import drivers
from .calls import Calls
from .channel import EngineChannel
from .connection import queries
from .errors import Missing
from .pool import Pool, pool_of
from .schedule import Statement
from .steps import Step


class Engine:
    """The `Transport` of one client in one process."""

    def __init__(
        self, settings: Settings, address: PostgresAddress, worker: Worker
    ) -> None:
        queries()  # reads the file now, because a deployment may remove it later
        self.in_session = False
        self._settings = settings
        self._origin = address.origin
        self._worker = worker
        self._pool = pool_of(drivers.load(), address)
        self._calls = Calls(self._origin)  # of the newest session

    def caller(self) -> "_Caller":
        self._calls = Calls(self._origin)
        return _Caller(self._pool, self._calls)

    def channel(
        self, session: Message | None, on_reconnect: Callable[[], None]
    ) -> EngineChannel:
        calls = self._calls if session else Calls(self._origin)
        return EngineChannel(
            self._settings, self._worker, self._pool, calls, on_reconnect
        )

    def disconnect(self) -> None:
        pass  # the pool disconnects when its last caller or channel is closed


class _Caller:
    """Opens and renews a session. Its keepalives go before all other statements."""

    def __init__(self, pool: Pool, calls: Calls) -> None:
        self._pool = pool
        self._calls = calls
        self._statement: Statement | None = None
        self._is_closed = False
        pool.join(self)

    def call(self, method: str, body: str, timeout: float) -> Message:
        request = json.loads(body) | {"channel": self._pool.channel}
        outcome = self._calls.begin(method, request)
        while isinstance(outcome, Step):
            outcome = outcome.outcome(self._run(outcome, timeout))
        if isinstance(outcome, Missing) and method == "KeepAlive":
            raise SessionLost("the lock tables were dropped")
        if isinstance(outcome, HoldfastError):
            raise outcome
        return outcome or {}

    def close(self) -> None:
        self._is_closed = True
        if statement := self._statement:
            self._pool.cancel(statement)
            statement.on_result(Retry("the session has ended"))
        self._pool.leave(self)

    def _run(self, step: Step, timeout: float) -> Result:
        results: SimpleQueue[Result] = SimpleQueue()
        statement = self._statement = step.statement(timeout, results.put)
        if self._is_closed:  # a later `close` finds the statement
            return Retry("the session has ended")
        self._pool.submit(statement)
        # The pool's limit for the statement begins only once it has a connection.
        result: Result | None = take(results, 2 * statement.timeout)
        if result is None:
            self._pool.cancel(statement)
            return NoAnswer(f"{self._pool.address} did not answer in time")
        return result
