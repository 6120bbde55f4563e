"""The non-blocking interfaces of psycopg and psycopg2, in one form.

Their blocking calls have no time limit, and wait through functions that gevent and
psycogreen replace.
"""

import contextlib
import enum
import importlib
from typing import Any, Protocol

from ..errors import Invalid


class Failure(Exception):
    """A driver's error, without its references to the connection and the password."""

    def __init__(self, text: str, sqlstate: str = "", constraint: str = "") -> None:
        super().__init__(" ".join(text.split()))
        self.sqlstate = sqlstate
        self.constraint = constraint


class Progress(enum.IntEnum):
    """What a connection waits for. The values are those of psycopg2's `poll`."""

    DONE = 0
    READ = 1
    WRITE = 2


class Link(Protocol):
    """A driver's connection, whose login begins when it is created."""

    value: str | None  # what the last statement selected
    warnings: list[Any]
    notifications: list[str]  # payloads

    def __init__(self, conninfo: str) -> None: ...

    def fileno(self) -> int:
        """Return the socket, which can change during the login."""

    def process_id(self) -> int:
        """Return the ID that the server, or a pooler, announced at the login."""

    def send(self, sql: str) -> None:
        """Start statements, which form one transaction."""

    def advance(self) -> Progress:
        """Continue the login or the statements, or read notifications."""

    def close(self) -> None:
        """End the connection."""


class Psycopg:
    """A `Link` of psycopg 3."""

    def __init__(self, conninfo: str) -> None:
        self.value: str | None = None
        self.warnings: list[Any] = []
        self.notifications: list[str] = []
        module = importlib.import_module("psycopg")
        self._pq, self._error = module.pq, module.Error
        self._failure: Failure | None = None
        self._is_logged_in = False
        self._connection = self._pq.PGconn.connect_start(conninfo.encode())
        self._connection.notice_handler = self.warnings.append
        if self._connection.status == self._pq.ConnStatus.BAD:
            raise self._connection_failure()

    def fileno(self) -> int:
        return int(self._connection.socket)

    def process_id(self) -> int:
        return int(self._connection.backend_pid)

    def send(self, sql: str) -> None:
        self.value = self._failure = None
        try:
            self._connection.send_query(sql.encode())
        except self._error:
            raise self._connection_failure() from None

    def advance(self) -> Progress:
        try:
            return self._read() if self._is_logged_in else self._log_in()
        except self._error:
            raise self._failure or self._connection_failure() from None

    def close(self) -> None:
        self._connection.finish()

    def _log_in(self) -> Progress:
        status, statuses = self._connection.connect_poll(), self._pq.PollingStatus
        if status == statuses.FAILED:
            raise self._connection_failure()
        if status != statuses.OK:
            return Progress.READ if status == statuses.READING else Progress.WRITE
        self._connection.nonblocking = 1
        self._is_logged_in = True
        return Progress.DONE

    def _read(self) -> Progress:
        connection = self._connection
        connection.consume_input()
        if connection.flush():
            return Progress.WRITE
        while not connection.is_busy():
            result = connection.get_result()
            if result is None:
                return self._finish()
            if result.status == self._pq.ExecStatus.FATAL_ERROR:
                self._failure = self._failure or self._statement_failure(result)
            self.value = result.get_value(0, 0).decode() if result.ntuples else None
        return Progress.READ

    def _finish(self) -> Progress:
        while notification := self._connection.notifies():
            self.notifications.append(notification.extra.decode())
        failure, self._failure = self._failure, None
        if failure:
            raise failure
        return Progress.DONE

    def _statement_failure(self, result: Any) -> Failure:
        fields = self._pq.DiagnosticField
        text = result.error_field(fields.MESSAGE_PRIMARY) or result.error_message
        sqlstate = result.error_field(fields.SQLSTATE) or b""
        constraint = result.error_field(fields.CONSTRAINT_NAME) or b""
        return Failure(
            text.decode(errors="replace"),
            sqlstate.decode(),
            constraint.decode(errors="replace"),
        )

    def _connection_failure(self) -> Failure:
        return Failure(self._connection.error_message.decode(errors="replace"))


class Psycopg2:
    """A `Link` of psycopg2."""

    def __init__(self, conninfo: str) -> None:
        self.value: str | None = None
        self.notifications: list[str] = []
        module = importlib.import_module("psycopg2")
        self._error = module.Error
        self._cursor: Any = None
        try:
            module.extensions.parse_dsn(conninfo)  # only this names a bad keyword
            # Tracing libraries wrap `connect`, and would record every keepalive.
            self._connection = module.extensions.connection(conninfo, async_=True)
        except self._error as error:
            raise self._failure(error) from None
        self.warnings: list[Any] = self._connection.notices

    def fileno(self) -> int:
        return int(self._connection.fileno())

    def process_id(self) -> int:
        return int(self._connection.get_backend_pid())

    def send(self, sql: str) -> None:
        try:
            self._cursor = self._connection.cursor()
            self._cursor.execute(sql)
        except self._error as error:
            raise self._failure(error) from None

    def advance(self) -> Progress:
        try:
            progress = Progress(self._connection.poll())
            if progress is Progress.DONE and self._cursor:
                # Only the next poll reports a warning that came with the result.
                self._connection.poll()
        except self._error as error:
            self._cursor = None
            raise self._failure(error) from None
        while self._connection.notifies:
            self.notifications.append(self._connection.notifies.pop(0).payload)
        if progress is Progress.DONE and self._cursor:
            cursor, self._cursor = self._cursor, None
            self.value = cursor.fetchone()[0] if cursor.rowcount > 0 else None
        return progress

    def close(self) -> None:
        self._connection.close()

    @staticmethod
    def _failure(error: Any) -> Failure:
        text = error.diag.message_primary or str(error)
        return Failure(text, error.pgcode or "", error.diag.constraint_name or "")


# The package requires neither, because installing psycopg makes Django switch to it.
_DRIVERS: dict[str, type[Link]] = {"psycopg": Psycopg, "psycopg2": Psycopg2}


def load() -> type[Link]:
    """Import the first driver that is installed."""
    for name, driver in _DRIVERS.items():
        with contextlib.suppress(ImportError):
            importlib.import_module(name)
            return driver
    raise Invalid(
        "engine needs psycopg or psycopg2, and neither can be imported: "
        "pip install 'psycopg[binary]'"
    )
