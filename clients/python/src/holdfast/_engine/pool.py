"""The connections that all clients of a database share in one process.

Only the clients' own threads take the pool's mutex, so no signal handler can interrupt
its holder, and nothing blocks under it. A thread of the pool reads the results.
"""

import contextlib
import copy
import os
from collections.abc import Callable, Hashable

from .._config.postgres import PostgresAddress
from .._rpc.replies import Misconfigured, NoAnswer, Retry
from .._runtime import native
from .._runtime.callbacks import warn
from .._runtime.time import now
from ..errors import HoldfastError
from . import errors
from .connection import Connection
from .dial import Dialer
from .drivers import Failure, Link, Progress
from .schedule import MAX_CONNECTIONS, SLOW_SECONDS, Schedule, Statement, Transaction

_MAX_IDLE_CONNECTIONS = 2
_REDIAL_SECONDS = 0.5  # after the server has refused a further connection
_BUSY_TICK_SECONDS = SLOW_SECONDS / 4
_IDLE_TICK_SECONDS = 60.0
_QUIET_SECONDS = 1.0  # a shorter outage gets no warning
_WARNING_SECONDS = 60.0  # between the warnings of one outage

# Gets the name of a granted request, or "" if a connection has been lost.
Listener = Callable[[str], None]

# Inherited entries stay, so that a child finalizes no connection of its parent's.
_pools: dict[object, "Pool"] = {}


def pool_of(driver: type[Link], address: PostgresAddress) -> "Pool":
    """Return this process's pool for an address."""
    settings = frozenset((address.keywords | address.server_settings).items())
    function = address.password
    login = function if isinstance(function, Hashable) else id(function)
    key = native.process_identity(), driver, settings, login
    return _pools.get(key) or _pools.setdefault(key, Pool(driver, address))


class Pool:
    """Connects on demand. Without users, it has no connection and no thread."""

    def __init__(self, driver: type[Link], address: PostgresAddress) -> None:
        self.address = address
        self.channel = f"holdfast_{os.urandom(16).hex()}"
        self.listens = False  # whether the last connection got notifications
        self.listeners: dict[str, Listener] = {}  # by session; they must not block
        self._dialer = Dialer(driver, address, self.channel)
        self._mutex = native.new_mutex()
        self._users: set[object] = set()
        self._schedule = Schedule()
        self._idle: list[Connection] = []
        self._running: dict[Connection, Transaction] = {}
        self._is_dialing = False
        self._redial_at = 0.0
        self._warn_at: float | None = None  # set during an outage
        self._waker: native.Socket | None = None  # set while the thread runs
        self._is_ticking = False  # whether the thread will soon check the time limits
        self._used_at = 0.0
        # The connection that a caller has, and how to ask for it back.
        self._lent: dict[Connection, Callable[[], None]] = {}

    def join(self, user: object) -> None:
        """Keep the connections open until the user leaves."""
        with self._mutex:
            self._users.add(user)

    def leave(self, user: object) -> None:
        """Undo `join`. The user has cancelled its statements."""
        with self._mutex:
            self._users.discard(user)
            if not self._users:
                self._lent.clear()
                for connection in self._running:
                    self._dialer.abandon(connection)
                for connection in [*self._idle, *self._running]:
                    self._close(connection)
                self._wake()

    def submit(self, statement: Statement) -> None:
        """Run a statement of a user. After a `Retry`, it may have taken effect."""
        with self._mutex:
            if not statement.is_cancelled:
                self._schedule.add(statement)
                for recall in self._lent.values():
                    recall()
                self._dispatch()
                if not self._is_ticking:
                    self._wake()

    def cancel(self, statement: Statement) -> None:
        """Do not send a statement. If it has been sent, it may still get a result."""
        with self._mutex:
            statement.is_cancelled = True
            self._schedule.remove(statement)

    def lend(self, recall: Callable[[], None]) -> Connection | None:
        """Give an idle connection to the only session. Statements then wait for it."""
        with self._mutex:
            is_busy = self._lent or self._schedule or self._running
            if is_busy or not self._idle or len(self.listeners) > 1:
                return None
            connection = self._idle.pop()
            self._lent[connection] = recall
            self._wake()
            return connection

    def take_back(self, connection: Connection, sent: Statement | None) -> None:
        """Undo `lend`. The borrower may have sent one of the waiting statements."""
        with self._mutex:
            if self._lent.pop(connection, None) is None:  # all users have left
                return connection.link.close()
            if sent:
                self._schedule.remove(sent)
                self._running[connection] = Transaction([sent], now())
            else:
                self._idle.append(connection)
            self._advance(connection)
            self._dispatch()
            self._wake()

    def write_off(self, connection: Connection, sent: Statement | None) -> None:
        """Like `take_back`, for a connection in an unknown state. It is not closed."""
        with self._mutex:
            self._lent.pop(connection, None)
            if sent:
                self._report([sent], Retry(f"{self.address}: the call was interrupted"))
            self._announce_loss()
            self._dispatch()
            self._wake()

    def _dispatch(self) -> None:
        """Start the transactions that are due."""
        running = self._running.values()
        while self._schedule and not self._lent:
            time = self._used_at = now()
            if not self._idle and not self._may_dial(time):
                return
            statements = self._schedule.next(running, time)
            if not statements:
                return
            if not self._idle:
                return self._start_dialing(statements[0].timeout)
            for statement in statements:
                self._schedule.remove(statement)
            self._start(self._idle.pop(), Transaction(statements, time))

    def _may_dial(self, time: float) -> bool:
        for transaction in self._running.values():
            if time < transaction.slow_at or time < self._redial_at:
                return False
        return not self._is_dialing and len(self._running) < MAX_CONNECTIONS

    def _start_dialing(self, timeout: float) -> None:
        try:
            if self._waker is None:
                wakeups, waker = native.socket_pair()
                native.start_thread(lambda: self._serve(wakeups))
                self._waker = waker
            native.start_thread(lambda: self._dial(timeout))
            self._is_dialing = True
        except (OSError, RuntimeError) as error:  # out of descriptors or threads
            self._dial_failed(Retry(f"{self.address}: {error}"))

    def _dial(self, timeout: float) -> None:
        try:
            result = self._dialer.dial(timeout)
        except Exception as error:
            result = Retry(f"{self.address}: {type(error).__name__}: {error}")
        with self._mutex:
            self._is_dialing = False
            is_news = self._is_new_outage(result)
            if isinstance(result, Retry):
                self._dial_failed(result)
            elif self._users:
                self.listens = bool(result.backend)
                self._idle.append(result)
                self._dispatch()
            else:
                result.link.close()
            self._wake()
        if is_news:
            warn(f"{result}; trying again")

    def _is_new_outage(self, result: Connection | Retry) -> bool:
        """Report whether a login has failed in a way that callers wait out unseen."""
        if isinstance(result, Connection):
            self._warn_at = None
            return False
        if isinstance(result, Misconfigured) or not self._schedule:
            return False
        if self._idle or self._running or self._lent:
            return False
        if self._warn_at is None:
            self._warn_at = now() + _QUIET_SECONDS
        if now() < self._warn_at:
            return False
        self._warn_at = now() + _WARNING_SECONDS
        return True

    def _dial_failed(self, error: Retry) -> None:
        self._redial_at = now() + _REDIAL_SECONDS
        if not (self._idle or self._running or self._lent):
            self._report(self._schedule.statements(), error)

    def _start(self, connection: Connection, transaction: Transaction) -> None:
        self._running[connection] = transaction
        calls = [statement.arguments for statement in transaction.statements]
        try:
            connection.start(transaction.query, calls, transaction.lock_timeout)
        except Failure as failure:
            return self._failed(connection, failure)
        self._advance(connection)
        if connection.progress is Progress.WRITE:
            self._wake()

    def _wake(self) -> None:
        if self._waker:
            self._is_ticking = True
            with contextlib.suppress(BlockingIOError):
                self._waker.send(b"\0")

    def _serve(self, wakeups: native.Socket) -> None:
        ready: set[int] = set()
        while True:
            with self._mutex:
                if not self._users and not self._is_dialing:
                    self._waker = None
                    return
                self._turn(ready)
                readers = [*self._idle, *self._running]
                writers = [c for c in self._running if c.progress is Progress.WRITE]
                # Ticking a little longer saves a busy client a wake-up for each call.
                is_recent = now() < self._used_at + _BUSY_TICK_SECONDS
                self._is_ticking = bool(self._running) or is_recent
                pause = _BUSY_TICK_SECONDS if self._is_ticking else _IDLE_TICK_SECONDS
            with contextlib.suppress(OSError):  # another thread has closed a socket
                ready = native.wait_for_sockets([wakeups, *readers], writers, pause)
                if wakeups.fileno() in ready:
                    wakeups.recv(4096)

    def _turn(self, ready: set[int]) -> None:
        for connection in [*self._idle, *self._running]:
            if connection.fileno() in ready:
                self._advance(connection)
        for connection, transaction in list(self._running.items()):
            if now() >= transaction.deadline:
                self._advance(connection)  # this process may have been paused
                if connection in self._running:
                    self._time_out(connection, transaction)
        self._dispatch()
        while len(self._idle) > _MAX_IDLE_CONNECTIONS:
            self._close(self._idle[0])

    def _advance(self, connection: Connection) -> None:
        try:
            if connection.advance() and connection in self._running:
                self._committed(connection, self._running[connection].statements)
        except Failure as failure:
            self._failed(connection, failure)
        except Exception as error:  # the other connections still need this thread
            self._failed(connection, Failure(f"{type(error).__name__}: {error}"))
        notifications = connection.link.notifications
        while notifications:
            request = notifications.pop(0)
            if listener := self.listeners.get(request.partition(".")[0]):
                listener(request)

    def _committed(self, connection: Connection, statements: list[Statement]) -> None:
        result = connection.result()
        del self._running[connection]
        self._idle.append(connection)
        # If its wait for a standby is cancelled, a commit succeeds with a warning.
        if connection.link.warnings and result.get("has_standbys"):
            error = Retry(f"{self.address}: the standbys have not confirmed the commit")
            return self._report(statements, error)
        answers = result.get("answers") or [{}] * len(statements)
        for statement, answer in zip(statements, answers):
            if answer is None:
                statement.on_result(Retry("the session ended during the call"))
            else:
                statement.on_result(answer)

    def _failed(self, connection: Connection, failure: Failure) -> None:
        transaction = self._running.pop(connection, None)
        if transaction is None:
            return self._close(connection)
        if errors.breaks_connection(failure):
            self._close(connection)
        else:
            self._idle.append(connection)
            if len(transaction.subjects) > 1:  # the others must not fail with one
                for statement in transaction.statements:
                    statement.is_isolated = True
                return self._schedule.put_back(transaction.statements)
        error = errors.of_statement(self.address, failure, connection.is_read_only)
        self._report(transaction.statements, error)

    def _time_out(self, connection: Connection, transaction: Transaction) -> None:
        # Whatever has silenced one connection has probably silenced the idle ones.
        for silent in [*self._idle, connection]:
            self._dialer.abandon(silent)
            self._close(silent)
        error = NoAnswer(f"{self.address} did not answer in time")
        self._report(transaction.statements, error)

    def _report(self, statements: list[Statement], error: HoldfastError) -> None:
        """Fail statements, and those that would overtake their next attempts."""
        for statement in statements:
            self._schedule.remove(statement)
        subjects = {each.subject for each in statements if isinstance(error, Retry)}
        later = [s for s in self._schedule.statements() if s.subject in subjects]
        for statement in statements + later:
            self._schedule.remove(statement)
            statement.on_result(copy.copy(error))  # each caller adds its own details

    def _close(self, connection: Connection) -> None:
        self._running.pop(connection, None)
        if connection in self._idle:
            self._idle.remove(connection)
        connection.link.close()
        self._wake()
        self._announce_loss()

    def _announce_loss(self) -> None:
        for listener in self.listeners.copy().values():
            listener("")
