"""Classifies the database's errors."""

import re

from .._rpc.replies import Misconfigured, Retry
from ..errors import Denied, HoldfastError, Invalid
from .drivers import Failure

READ_ONLY = "the database cannot be written: name the primary in the address"

_MISSING_OBJECT = ("3F000", "42P01", "42883", "42704")  # schema, table, function, type
_NO_PRIVILEGE = "42501"
_READ_ONLY_TRANSACTION = "25006"
_BROKEN_CONNECTION = ("08", "25", "26", "42P05", "57P", "58", "XX")
# 23505 and 42P06 mean that the gate's installer has just created the schema too.
_TEMPORARY = ("40", "53", "55", "57", "23505", "42P06")
# libpq gives no SQLSTATE for a failed login. A message in another language is retried.
_REFUSED_LOGIN = re.compile(
    r'authentication failed|no password|pg_hba|(role|database) ".*" does not exist'
    r"|no such (database|user)|not permitted to log in|permission denied"
)
_WRONG_SETTING = re.compile(
    r"invalid .*(option|value)|certificate|does not support SSL|private key"
    r"|(unrecognized configuration|unsupported startup) parameter|service .*not found"
)
_SET_UP = (
    "as the owner of the schema or the database, run holdfast engine install "
    "--job-role ROLE, or holdfast.engine_install_sql(job_roles=[ROLE]) in a migration"
)
_CANNOT_INSTALL = "the first lock and the first key each create tables"


class Missing(Retry):
    """One of the engine's objects does not exist, as during a restore."""


def breaks_connection(failure: Failure) -> bool:
    """Report whether the connection is lost, or may lead to a standby by now."""
    return not failure.sqlstate or failure.sqlstate.startswith(_BROKEN_CONNECTION)


def of_login(database: object, failure: Failure) -> Retry:
    """Return the error for a connection that could not be set up."""
    text = f"{database}: {failure}"
    is_refused = bool(_REFUSED_LOGIN.search(str(failure)))
    if not is_refused and not _WRONG_SETTING.search(str(failure)):
        return Retry(text)
    error = Misconfigured(text)
    error.denied = is_refused
    return error


def of_statement(database: object, failure: Failure, installs: bool) -> HoldfastError:
    """Return the error for a transaction. After a `Retry`, it may have committed."""
    text, sqlstate = f"{database}: {failure}", failure.sqlstate
    if sqlstate in _MISSING_OBJECT:
        return Missing(f"{text}; unless a restore is running, {_SET_UP}")
    if sqlstate == _NO_PRIVILEGE:
        cause = f"{text} ({_CANNOT_INSTALL})" if installs else text
        return Denied(f"{cause}; {_SET_UP}")
    if sqlstate == _READ_ONLY_TRANSACTION:
        return Misconfigured(f"{database}: {READ_ONLY}")
    if breaks_connection(failure) or sqlstate.startswith(_TEMPORARY):
        return Retry(text)
    return Invalid(f"{text} (SQLSTATE {sqlstate})")
