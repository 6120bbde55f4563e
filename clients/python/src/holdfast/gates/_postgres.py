"""The gate for PostgreSQL, on psycopg 3 or psycopg2."""

import contextlib
import inspect
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from .._grant import LockSet, Member
from .._time import Duration, seconds
from .._want import check_function
from ..errors import Invalid, OutcomeUnknown, Refused
from ._fence import Holder, token_of

_KIND_OF_STATE = {
    "ZHF01": "stale",
    "ZHF10": "malformed",
    "ZHF11": "malformed",
    "ZHF12": "domain",
    "ZHF13": "lock",
    "ZHF14": "slot",
    "ZHF15": "stale",
    "ZHF16": "fork",
    "ZHF17": "shared",
    "ZHF18": "revocation",
    "ZHF19": "unarmed",
    "ZHF20": "bad-record",
    "ZHF21": "expired",
    "ZHF22": "template",
}
_NOT_INSTALLED = ("3F000", "42883")
_BLOCKED = ("40001", "40P01", "55P03", "57014")
# After these errors, which concern the connection or the server, a commit may stand.
_UNCERTAIN = ("08", "40003", "53", "57", "58", "XX")
_IN_TRANSACTION = 2  # libpq's PQTRANS_INTRANS
_ARM_SECONDS = 10.0

# The first returns a row if the transaction still carries a token. It also makes
# sure that the warning about a cancelled wait for the standbys is delivered.
_BEFORE_COMMIT = """SELECT set_config('client_min_messages', 'warning', true)
    WHERE current_setting('holdfast.token', true) <> ''"""
_HAS_STANDBYS = "SELECT 1 WHERE current_setting('synchronous_standby_names') <> ''"


@dataclass
class _Carried:
    """What `carry` added to a transaction, which a savepoint's rollback may undo."""

    tokens: list[tuple["PostgresGate", str]] = field(default_factory=list)
    failure: Exception | None = None


# The running blocks of every gate's `transaction`, by the ID of their connection.
_transactions: dict[int, _Carried] = {}


class PostgresGate:
    """Has PostgreSQL check the token inside COMMIT.

    It needs `holdfast gate sql install`, and serves every lock of that schema.

    Args:
        connect: Returns a new connection, which the gate closes. It may also
            return a context manager that lends one, as `pool.connection` does.
        schema: The schema of the gate's tables.
        idle: The server ends a transaction that is idle for this long, so that
            a paused holder cannot keep rows locked.
    """

    def __init__(
        self,
        connect: Callable[[], Any],
        *,
        schema: str = "holdfast",
        idle: Duration = 1.5,
    ) -> None:
        if not callable(connect):
            raise Invalid("want a function, such as lambda: psycopg.connect(dsn)")
        check_function("connect", connect)
        if not isinstance(schema, str) or not schema or "\0" in schema:
            raise Invalid(f"schema is {schema!r}: want a name")
        self._connect = connect
        self._schema = schema
        quoted = '"' + schema.replace('"', '""').replace("%", "%%") + '"'
        self._arm_sql = f"CALL {quoted}.holdfast_arm(%s)"
        self._carry_sql = f"SELECT {quoted}.holdfast_carry(%s, %s::interval)"
        self._idle = f"{round(1000 * seconds('idle', idle, 0.001, 86400))} ms"

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens, and wait for their commits in progress."""
        token = token_of(grant)
        with self._connection(autocommit=True) as connection:
            try:
                with _confirmed(connection), _cancel_after(connection, _ARM_SECONDS):
                    with connection.cursor() as cursor:
                        self._call(cursor, self._arm_sql, token.text)
            except Exception as error:
                if _state(error) in _BLOCKED:
                    raise Refused("undrained", _message(error)) from error
                raise

    @contextlib.contextmanager
    def transaction(self, grant: Holder | LockSet) -> Iterator[Any]:
        """Yield a cursor, and commit if the token, or all of a set's, is current.

        A normal return means that the transaction was committed. The block must
        not commit or roll back by itself.
        """
        _tokens(grant)  # fails without connecting
        with self._connection(autocommit=False) as connection:
            with _refusals(), connection.cursor() as cursor:
                self.carry(cursor, grant)
                carried = _transactions[id(connection)] = _Carried()
                try:
                    yield cursor
                except Exception as error:
                    if connection.closed:
                        error.add_note(self._idle_advice())
                    raise
                finally:
                    _transactions.pop(id(connection), None)
                if isinstance(grant, (Member, LockSet)):
                    grant.check()
                self._check_intact(connection)
                self._carry_again(connection, carried)
                _commit(connection)

    def carry(self, cursor: Any, grant: Holder | LockSet) -> None:
        """Make the cursor's open transaction carry the token, or all of a set's.

        Statements write under the token carried last, and COMMIT checks all.
        Except in a block of `transaction`, a rollback to an earlier savepoint
        undoes the call, so make it outside of savepoints.
        """
        if not hasattr(cursor, "fetchone") or not hasattr(cursor, "connection"):
            raise Invalid(f"cursor is a {type(cursor).__name__}: want a DB-API cursor")
        check_function("cursor.execute", cursor.execute)
        carried = _transactions.get(id(cursor.connection), _Carried())
        try:
            for text in _tokens(grant):
                self._call(cursor, self._carry_sql, text, self._idle)
                carried.tokens.append((self, text))
        except Exception as error:
            carried.failure = carried.failure or error
            raise
        if cursor.connection.info.transaction_status != _IN_TRANSACTION:
            raise Invalid("the cursor is in autocommit mode: begin a transaction first")

    @staticmethod
    def refusals() -> contextlib.AbstractContextManager[None]:
        """Raise `Refused` for the gate's errors in a transaction of your own."""
        return _refusals()

    def _call(self, cursor: Any, sql: str, *parameters: str) -> None:
        try:
            with _refusals():
                cursor.execute(sql, parameters)
        except Exception as error:
            if _state(error) in _NOT_INSTALLED:
                raise Invalid(
                    f"the database has no gate in schema {self._schema!r}: "
                    "run holdfast gate sql install"
                ) from error
            raise

    @staticmethod
    def _carry_again(connection: Any, carried: _Carried) -> None:
        if carried.failure:
            cause = f"carry failed, and the block caught its error: {carried.failure}"
            raise Refused("aborted", cause) from carried.failure
        with connection.cursor() as cursor:
            for gate, text in carried.tokens:
                gate._call(cursor, gate._carry_sql, text, gate._idle)

    def _check_intact(self, connection: Any) -> None:
        """Raise unless COMMIT would commit the transaction that has the token.

        After an error that the block caught, it would roll back and succeed.
        """
        if connection.closed or connection.info.transaction_status > _IN_TRANSACTION:
            cause = str(connection.info.error_message or "").strip()
            kind = "stale" if "holdfast: stale token" in cause else "aborted"
            raise Refused(kind, f"the block caught a transaction's error: {cause}")
        with connection.cursor() as cursor:
            try:
                cursor.execute(_BEFORE_COMMIT)
            except connection.Error as error:
                cause = f"{_message(error)}; {self._idle_advice()}"
                raise Refused("aborted", cause) from error
            if cursor.rowcount != 1:
                raise Invalid("the block must not commit or roll back by itself")

    def _idle_advice(self) -> str:
        return (
            f"PostgreSQL ends a transaction that is idle for {self._idle}: "
            "do slow work before it, or raise the gate's idle"
        )

    @contextlib.contextmanager
    def _connection(self, autocommit: bool) -> Iterator[Any]:
        with contextlib.ExitStack() as cleanup:
            connection = self._connect()
            if hasattr(connection, "cursor"):
                check_function("the connection's close", connection.close)
                cleanup.callback(connection.close)
            elif isinstance(connection, contextlib.AbstractContextManager):
                connection = cleanup.enter_context(connection)
            if not hasattr(connection, "autocommit"):
                if inspect.iscoroutine(connection):
                    connection.close()
                raise Invalid(
                    f"connect returned a {type(connection).__name__}: "
                    "want a blocking connection of psycopg or psycopg2"
                )
            connection.commit()  # keeps the settings that `connect` has made
            previous, connection.autocommit = connection.autocommit, autocommit
            try:
                yield connection
            finally:
                with contextlib.suppress(connection.Error):
                    connection.rollback()
                    connection.autocommit = previous


def _tokens(grant: Holder | LockSet) -> list[str]:
    if isinstance(grant, LockSet):
        return [token_of(member).text for member in grant]
    return [token_of(grant).text]


def _commit(connection: Any) -> None:
    with _confirmed(connection):
        try:
            connection.commit()
        except connection.Error as error:
            state = _state(error)
            if not state or state.startswith(_UNCERTAIN):
                raise OutcomeUnknown(
                    f"the commit may have taken effect: {_message(error)}"
                ) from error
            raise


@contextlib.contextmanager
def _confirmed(connection: Any) -> Iterator[None]:
    """Raise `OutcomeUnknown` if a commit's wait for the standbys was cancelled.

    PostgreSQL reports success then, with a warning in the server's language.
    """
    warnings: list[str] = []
    with contextlib.ExitStack() as cleanup:
        if hasattr(connection, "add_notice_handler"):

            def collect(notice: Any) -> None:
                warnings.append(notice.message_primary)

            connection.add_notice_handler(collect)
            cleanup.callback(connection.remove_notice_handler, collect)
        else:
            cleanup.callback(setattr, connection, "notices", connection.notices)
            connection.notices = warnings
        yield
    if warnings:
        with contextlib.suppress(connection.Error), connection.cursor() as cursor:
            cursor.execute(_HAS_STANDBYS)
            if cursor.rowcount == 0:
                return
        raise OutcomeUnknown(f"the standbys may lack the commit: {warnings[0].strip()}")


@contextlib.contextmanager
def _cancel_after(connection: Any, delay: float) -> Iterator[None]:
    """Bound a call without a session setting, which a pooler would pass on."""
    done = threading.Event()

    def cancel() -> None:
        done.wait(delay)
        while not done.is_set():  # each commit of a procedure waits again
            with contextlib.suppress(connection.Error):
                connection.cancel()
            done.wait(0.2)

    thread = threading.Thread(target=cancel, name="holdfast-gate", daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@contextlib.contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except Refused:
        raise
    except Exception as error:
        if kind := _KIND_OF_STATE.get(_state(error)):
            advice = "pass the gate in arm=[gate]: " if kind == "unarmed" else ""
            raise Refused(kind, advice + _message(error)) from error
        raise


def _state(error: BaseException) -> str:
    """Return the SQLSTATE of a driver's error, also inside an ORM's."""
    for candidate in (error, error.__cause__):
        for attribute in ("sqlstate", "pgcode"):
            if state := getattr(candidate, attribute, None):
                return str(state)
    return ""


def _message(error: BaseException) -> str:
    return str(error).strip().split("\n")[0].removeprefix("holdfast: ")
