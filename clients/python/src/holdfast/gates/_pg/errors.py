"""Reads the errors of PostgreSQL's drivers and ORMs without importing them."""

import contextlib
import errno
import re
import socket
import traceback
from collections.abc import Iterator

from ..._engine.drivers import Failure
from ..._engine.errors import of_login
from ..._rpc.replies import Misconfigured
from ...errors import HoldfastError, Refused
from .._sql import verdicts

IN_TRANSACTION = "25001"
IN_FAILED_TRANSACTION = "25P02"
IDLE_TOO_LONG = "25P03"
LOCK_TIMEOUT = "55P03"
CANCELLED = "57014"
TERMINATED = "57P01"
CONFLICTS = ("40001", "40P01", LOCK_TIMEOUT)
NOT_INSTALLED = ("3F000", "42883")
# After these errors, which concern the connection or the server, a commit may stand.
UNCERTAIN = ("08", "40003", "53", "57", "58", "XX")

_LIBRARIES = ("psycopg.", "psycopg2.", "asyncpg.", "sqlalchemy.", "django.db.")
_MAX_WRAPPERS = 4
_POOLER = "08P01"  # PgBouncer has one code, even for a wrong password
# An SQLSTATE and its message, as in clients/conformance/testdata/gate-errors.json.
# Arming reports CONFLICTS and CANCELLED as undrained instead.
_OUTAGE = re.compile(
    r"080|25006|25P0[34]|4000[03]|53[0-3]|55006|57000|57P|580[03]0|XX000"
    r"|(0A000|55000) .*(recovery|accepting connections)"
    r"|08P01 (?!.*(login rejected|(bind|in|invalid|frontend) message))"
)
# The failures of a connection, to which libpq gives no SQLSTATE.
_NO_CONNECTION = re.compile(
    r"connect(ion)? to server|(resolve|translate) host|timeout expired|server closed"
    r"|consuming input failed|could not (receive|send) data|SSL SYSCALL"
    r"|SSL connection has been closed|connection is lost|target attribute"
    # Up to 3.1.18, psycopg drops libpq's words before the first colon.
    r"|connection failed: |connection is bad: .*(No such file|refused|unreachable"
    r"|No route|not known|name resolution|No address)"
)
_NO_ROUTE = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ETIMEDOUT)


def from_database(error: BaseException) -> bool:
    """Report whether a driver or an ORM defines the error's type."""
    # Other ORMs, such as peewee, keep the driver's error as `orig`.
    types = type(error).__mro__ + type(getattr(error, "orig", None)).__mro__
    return any(f"{c.__module__}.".startswith(_LIBRARIES) for c in types)


def state(error: BaseException) -> str:
    """Return the SQLSTATE of a driver's error, also inside an ORM's, or ""."""
    return _own_state(_innermost(error))


def message(error: BaseException) -> str:
    """Return the first line of the server's or the driver's message."""
    text = str(_innermost(error)).strip() or type(error).__name__
    return text.split("\n")[0].removeprefix("holdfast: ")


def with_hint(error: BaseException) -> str:
    """Return the server's message, followed by its advice."""
    inner = _innermost(error)
    source = getattr(inner, "diag", inner)
    hint = getattr(source, "message_hint", None) or getattr(source, "hint", None)
    return f"{message(error)}. {hint}" if hint else message(error)


def is_outage(error: BaseException) -> bool:
    """Report whether the database is away, full or read-only, which may pass."""
    if isinstance(error, ConnectionError | socket.gaierror):  # asyncpg passes them on
        return "rejected SSL upgrade" not in str(error)
    if isinstance(error, FileNotFoundError):  # a stopped server's socket, or a TLS key
        calls = traceback.extract_tb(error.__traceback__)
        return any(call.name.endswith("create_unix_connection") for call in calls)
    if isinstance(error, OSError):
        # For a name with several addresses, asyncio joins their errors into one text.
        return error.errno in _NO_ROUTE or "Connect call failed" in str(error)
    code, text = state(error), str(error)
    if not from_database(error):
        return False
    if code and code != _POOLER:
        return bool(_OUTAGE.match(f"{code} {message(error)}"))
    if not (_OUTAGE.match(f"{code} {text}") if code else _NO_CONNECTION.search(text)):
        return False
    return not isinstance(of_login("", Failure(text)), Misconfigured)


def refusal(error: BaseException) -> Refused | None:
    """Return the refusal that an SQL error stands for, if any."""
    if isinstance(error, HoldfastError):
        return None
    return verdicts.refusal(state(error), message(error))


@contextlib.contextmanager
def refusals() -> Iterator[None]:
    """Raise `Refused` in place of the gate's SQL errors."""
    try:
        yield
    except Exception as error:
        if refused := refusal(error):
            raise refused from error
        raise


def _innermost(error: BaseException) -> BaseException:
    """Return the deepest cause that has an SQLSTATE, or else the error itself."""
    found, candidate = error, error.__cause__
    for _ in range(_MAX_WRAPPERS):
        if candidate is None:
            break
        if _own_state(candidate):
            found = candidate
        candidate = candidate.__cause__
    return found


def _own_state(error: BaseException) -> str:
    return str(getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or "")
