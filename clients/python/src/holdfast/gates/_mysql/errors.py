"""Reads the errors of MySQL's drivers and ORMs without importing them."""

import contextlib
import re
from collections.abc import Iterator

from ...errors import HoldfastError, Invalid, Refused
from .._sql import verdicts

IN_TRANSACTION = 1568
UNREAD_ROWS = 2014
# A changed record, a lock timeout, a deadlock, and a conflict in Group Replication.
CONFLICTS = (1020, 1205, 1213, 3101)
# A database, a table or a procedure does not exist, or is hidden from this user.
MISSING = (1044, 1049, 1059, 1102, 1142, 1146, 1305, 1370)
# The server is full or stopping, cannot be reached, or has closed the connection.
_OUTAGE = (1040, 1053, 1927, 2002, 2003, 2005, 2006, 2013, 2055, 4031)
_TLS_FAILURE = re.compile(r"\[SSL: (?!UNEXPECTED_EOF)|TLS/SSL error")

_ADVICE = {
    (1146, 1305): "the gate is not installed, or outdated: run "
    "holdfast gate sql install, or MySQLGate.install_sql() in a migration; "
    "if it is in another database than the current one, name that as schema",
    (1044, 1142, 1143, 1370): "the gate needs the rights SELECT, INSERT, UPDATE, "
    "DELETE and EXECUTE on the database",
    (1046,): "name the database in the connection's settings",
    (1290, 1792): "the gate needs a connection that can write to the primary",
}
ENDED = (
    "a deadlock, a reconnect, DDL, TRUNCATE, BEGIN, COMMIT or ROLLBACK ends a "
    "block's transaction, and what the block committed before any takeover stays; "
    "use gate.job for code that commits by itself"
)
_LIBRARIES = ("MySQLdb.", "pymysql.", "sqlalchemy.", "django.db.")


def from_database(error: BaseException) -> bool:
    """Report whether a driver or an ORM defines the error's type."""
    # Other ORMs, such as peewee, keep the driver's error as `orig`.
    types = type(error).__mro__ + type(getattr(error, "orig", None)).__mro__
    return any(f"{c.__module__}.".startswith(_LIBRARIES) for c in types)


def number(error: BaseException) -> int:
    """Return the server's or the driver's error number, or 0."""
    return _fields(error)[0]


def message(error: BaseException) -> str:
    """Return the server's or the driver's message."""
    return _fields(error)[1]


def is_outage(error: BaseException) -> bool:
    """Report whether the database is stopped, starting, full or silent."""
    return number(error) in _OUTAGE and not _TLS_FAILURE.search(message(error))


def is_outdated(error: BaseException, procedure: str) -> bool:
    """Report whether a call has failed because connections cannot join this gate."""
    if number(error) in (1305, 1370):
        return procedure in message(error)
    return message(error).startswith("ZHF32")


def translate(error: BaseException) -> HoldfastError | None:
    """Return the error that one of the gate's procedures has signalled, if any."""
    # Drivers and ORMs drop the SQLSTATE, so the procedures repeat it in the message.
    match = re.fullmatch(r"(ZHF\d\d|55P03|2D000): (.*)", message(error), re.S)
    if not match or not number(error):
        return None
    state, text = match.groups()
    if state == "55P03":
        return Refused("undrained", text)
    if state == verdicts.OTHER_TRANSACTION:
        # Not a refusal, which would promise that nothing was written.
        return Invalid(f"{text}: {ENDED}")
    if state == verdicts.NO_TOKEN:
        return Invalid(f"{text}: write it in a fenced block of its lock")
    return verdicts.refusal(state, text) or Invalid(text)


@contextlib.contextmanager
def of_procedures() -> Iterator[None]:
    """Translate the errors of the gate's calls, but never of the application's."""
    try:
        yield
    except Exception as error:
        if translated := translate(error):
            raise translated from error
        for numbers, advice in _ADVICE.items():
            if number(error) in numbers:
                raise Invalid(f"{message(error)}; {advice}") from error
        raise


def _fields(error: BaseException) -> tuple[int, str]:
    if from_database(error):
        match (getattr(error, "orig", None) or error).args:
            case (int(code), str(text)):
                return code, text
    return 0, str(error).strip().split("\n")[0]
