"""Sends the gate's frequent statements through the libpq interface of psycopg 3.

A cursor would send BEGIN in a round trip of its own, unless the connection were in
autocommit mode. In that mode, writes after a stray COMMIT could not be undone.
"""

import sys
from typing import Any

from ..._runtime.native import original
from .._sql.adapter import Row

_FATAL_ERROR = 7  # of libpq's ExecStatusType
_select = original("select", "select")


def begin_statement(connection: Any) -> str:
    """Return the BEGIN that psycopg would send."""
    sql = "BEGIN"
    if connection.isolation_level is not None:
        sql += " ISOLATION LEVEL " + connection.isolation_level.name.replace("_", " ")
    if connection.read_only is not None:
        sql += " READ ONLY" if connection.read_only else " READ WRITE"
    if connection.deferrable is not None:
        sql += " DEFERRABLE" if connection.deferrable else " NOT DEFERRABLE"
    return sql


def send(connection: Any, sql: str, *parameters: str) -> Any:
    """Send SQL, and return the generator for the connection's `wait`."""
    encoded = sql.encode("ascii" if sql.isascii() else connection.info.encoding)
    if parameters:
        values = [parameter.encode("ascii") for parameter in parameters]
        connection.pgconn.send_query_params(encoded, values)
    else:
        connection.pgconn.send_query(encoded)
    return sys.modules["psycopg.generators"].execute(connection.pgconn)


def last_row(connection: Any, results: list[Any]) -> Row | None:
    """Raise the first error, or return the last statement's row of text columns."""
    for result in results:
        if result.status == _FATAL_ERROR:
            errors = sys.modules["psycopg.errors"]
            raise errors.error_from_result(result, encoding=connection.info.encoding)
    last = results[-1]
    if not last.ntuples:
        return None
    values = [last.get_value(0, column) for column in range(last.nfields)]
    encoding = "ascii" if b"".join(values).isascii() else connection.info.encoding
    return tuple([value.decode(encoding) for value in values])


def can_merge_commit(connection: Any) -> bool:
    """Report whether COMMIT may share a round trip with the statements before it."""
    # The application's own commit method may have work to do in the transaction.
    if type(connection).__module__ != "psycopg" or "commit" in vars(connection):
        return False
    # Unread input can mean that the server has closed the connection. If COMMIT is
    # never sent, the outcome is certain.
    try:
        return not _select([connection.pgconn.socket], [], [], 0)[0]
    except ValueError:  # the descriptor is too high for select
        return False
