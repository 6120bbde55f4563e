"""The gate for a SQLite database."""

import contextlib
import sqlite3
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from .._input import StrPath
from ..errors import Invalid, Refused
from ._fence import (
    Holder,
    Policy,
    Token,
    check_lock,
    parse_mark,
    raised_at,
    raised_by,
    token_of,
)

Parameters = Sequence[Any] | Mapping[str, Any]
Statement = str | tuple[str, Parameters]

_BOUND_SECONDS = 3.0
_ESCAPES = (
    sqlite3.SQLITE_TRANSACTION,
    sqlite3.SQLITE_SAVEPOINT,
    sqlite3.SQLITE_PRAGMA,
    sqlite3.SQLITE_ATTACH,
)
_READ_MARK = """SELECT token FROM holdfast_gate_mark
    WHERE (lock, domain, slot) = (?, ?, ?)"""
_INSERT_MARK = """INSERT INTO holdfast_gate_mark
    (number, token, raised_at, raised_by, lock, domain, slot)
    VALUES (?, ?, ?, ?, ?, ?, ?)"""
_UPDATE_MARK = """UPDATE holdfast_gate_mark
    SET number = ?, token = ?, raised_at = ?, raised_by = ?
    WHERE (lock, domain, slot) = (?, ?, ?)"""
_SET_DOMAIN = "UPDATE holdfast_gate SET active = ? WHERE lock = ?"
_COUNT_WRITE = "UPDATE holdfast_gate SET writes = writes + 1 WHERE lock = ?"


class SQLiteGate:
    """Runs statements and the token's check in one short transaction.

    SQLite cannot end the transaction of a paused writer, so the gate takes
    statements instead of lending its connection. Read with your own.

    Create the gate with `holdfast gate init --kind sqlite`. `slots` is the
    lock's number of permits, and `shared` lets shared holders write.
    """

    def __init__(
        self, path: StrPath, lock: str, *, slots: int = 1, shared: bool = False
    ) -> None:
        check_lock(lock)
        self._path = Path(path).absolute()
        self._lock = lock
        self._policy = Policy(slots, shared)

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens from now on."""
        self._step(token_of(grant), [])

    def write(self, grant: Holder, *statements: Statement) -> None:
        """Commit all statements or none. Each is `sql` or `(sql, parameters)`."""
        pairs = [(s, ()) if isinstance(s, str) else s for s in statements]
        if not pairs or not all(map(_is_pair, pairs)):
            raise Invalid("want statements of the form sql or (sql, parameters)")
        self._step(token_of(grant), pairs)

    def _step(self, token: Token, statements: Sequence[tuple[str, Parameters]]) -> None:
        if not self._path.exists():
            raise self._no_gate()
        uri = self._path.as_uri() + "?mode=rw"
        db = sqlite3.connect(uri, _BOUND_SECONDS, isolation_level=None, uri=True)
        with contextlib.closing(db):  # rolls back unless committed
            try:
                db.execute("PRAGMA synchronous = FULL")
                db.execute("PRAGMA fullfsync = ON")  # for macOS
                db.execute("BEGIN IMMEDIATE")
            except sqlite3.OperationalError as error:
                if not error.sqlite_errorname.startswith("SQLITE_BUSY"):
                    raise
                raise Refused("undrained", f"a writer locks {self._path}") from error
            self._admit(db, token, bool(statements))
            if statements:
                db.execute(_COUNT_WRITE, (self._lock,))
                _run_confined(db, statements)
            db.execute("COMMIT")

    def _admit(self, db: sqlite3.Connection, token: Token, writing: bool) -> None:
        gate = None
        if db.execute("PRAGMA table_info(holdfast_gate)").fetchall():
            query = "SELECT active FROM holdfast_gate WHERE lock = ?"
            gate = db.execute(query, (self._lock,)).fetchone()
        if not gate:
            raise self._no_gate()
        key = (self._lock, token.domain, token.slot)
        mark = db.execute(_READ_MARK, key).fetchone()
        seen = parse_mark(mark[0]) if mark else None
        if self._policy.judge(token, self._lock, gate[0], seen, writing):
            db.execute(_SET_DOMAIN, (token.domain, self._lock))
            row = (token.number, token.text, raised_at(), raised_by(), *key)
            db.execute(_UPDATE_MARK if seen else _INSERT_MARK, row)

    def _no_gate(self) -> Refused:
        return Refused(
            "bad-record",
            f"{self._path} has no gate for lock {self._lock!r}: run holdfast gate init",
        )


def _is_pair(statement: object) -> bool:
    match statement:
        case (str(), list() | tuple() | Mapping()):
            return True
    return False


def _run_confined(
    db: sqlite3.Connection, statements: Sequence[tuple[str, Parameters]]
) -> None:
    """Run statements that can neither end the transaction nor change the marks."""
    escaped = False

    def authorize(action: int, *subjects: str | None) -> int:
        nonlocal escaped
        own = any(s and s.lower().startswith("holdfast_gate") for s in subjects[:2])
        escaped |= action in _ESCAPES or own and action != sqlite3.SQLITE_READ
        return sqlite3.SQLITE_DENY if escaped else sqlite3.SQLITE_OK

    db.set_authorizer(authorize)
    for sql, parameters in statements:
        try:
            db.execute(sql, parameters).fetchall()
        except sqlite3.DatabaseError:
            if not escaped:
                raise
            raise Invalid(
                f"{sql[:80]!r} is not allowed: the gate owns the transaction, "
                "the connection's settings and the holdfast_gate tables"
            ) from None
    db.set_authorizer(None)
