"""Keeps a lock that is taken inside Django's `atomic()` until the transaction ends.

Otherwise its next holder would read the data from before the commit. Django has no hook
for a rollback, and none that could stop a commit. So while a transaction keeps a lock,
the methods that can end that transaction are wrapped, on its connection only.
"""

import contextlib
import functools
import os
import sys
import weakref
from collections.abc import Iterable

from ._grant import Grant, Releasable
from ._session import frameworks, process
from ._session.frameworks import Connection, Refusal
from ._session.kept import Kept
from ._session.process import ProcessState
from ._session.session import Session
from ._want import Want
from .errors import HeldByYou, Limit

# Nobody can see a deadlock between a row and a lock, so a wait must end by itself.
WAIT_SECONDS = 30.0
WAIT_NOTE = (
    "inside a transaction, a call without a wait ends after 30 s, in case the lock's "
    "holder is waiting for one of this transaction's rows or locks"
)
# Half of what a session can hold, so that the client's other threads go on.
MAX_LOCKS = 5000
_ISOLATION_QUERIES = {
    "postgresql": "SHOW transaction_isolation",
    "mysql": "SHOW VARIABLES WHERE "
    "variable_name IN ('transaction_isolation', 'tx_isolation')",
}

_open: dict[Connection, "_Transaction"] = {}
# The isolation levels of fenced blocks, by their `atomic()`. MySQL's variable shows
# only the session's level.
chosen_levels: weakref.WeakKeyDictionary[object, str] = weakref.WeakKeyDictionary()


class _Transaction:
    """The locks that one connection keeps, as grants that the program never gets."""

    def __init__(self, connection: Connection) -> None:
        self.grants: dict[ProcessState, dict[str, Grant]] = {}
        self._connection = connection
        wrappers = dict(commit=self._commit, rollback=self._rollback, close=self._close)
        self._methods = {name: getattr(connection, name) for name in wrappers}
        # Other code may have wrapped them too.
        self._replaced = {name: vars(connection).get(name) for name in wrappers}
        for name, wrapper in wrappers.items():
            setattr(connection, name, wrapper)

    def unwrap(self) -> None:
        """Leave the connection as it was found."""
        connection = self._connection
        del _open[connection]
        for name, method in self._replaced.items():
            if method:
                setattr(connection, name, method)
            else:
                delattr(connection, name)

    def _commit(self) -> None:
        for grant in self._all_grants():
            if lost := grant._tell_loss():
                self._rollback()
                raise lost
        self._call("commit")
        self._end()

    def _rollback(self) -> None:
        self._note_rollback()
        self._call("rollback")
        self._end()

    def _close(self) -> None:
        connection = self._connection
        self._note_rollback()
        try:
            self._methods["close"]()
        finally:
            # SQLite ignores the call for a database in memory.
            if connection.closed_in_transaction or not connection.in_atomic_block:
                self._end()

    def _note_rollback(self) -> None:
        """Call this before Django discards the commit hooks, and their grants."""
        for kept in map(_kept, self._all_grants()):
            kept.was_rolled_back = True

    def _call(self, method: str) -> None:
        try:
            self._methods[method]()
        except sys.modules["django.db"].DatabaseError:
            raise  # Django now rolls back, or else closes the connection
        except BaseException:
            # After a commit's `InterfaceError`, or a signal handler's exception, Django
            # would call neither.
            if not self._connection.in_atomic_block:
                with contextlib.suppress(Exception):
                    self._close()
            raise

    def _end(self) -> None:
        connection = self._connection
        if _open.get(connection) is not self:
            return
        self.unwrap()
        grants, self.grants = self._all_grants(), {}
        for kept in map(_kept, grants):
            kept.connections.discard(connection)
        for handle, failed in _finished(grants):
            handle._release(failed, process.exiting)

    def _all_grants(self) -> list[Grant]:
        return [grant for own in self.grants.values() for grant in own.values()]


def find(state: ProcessState, wants: list[Want]) -> dict[str, Grant]:
    """Return the kept grants of the caller's transactions that serve these wants."""
    found: dict[str, Grant] = {}
    if not _open:
        return found
    for connection in frameworks.django_transactions():
        grants = _grants_of(connection, state)
        for want in wants:
            grant = grants.get(want.name)
            if grant and (not _is_share(grant) or _may_reuse_share(grant, want)):
                _check_reuse(grant, want)
                found[want.name] = grant
    return found


def give_up_shares(
    connections: list[Connection], state: ProcessState, new: list[Want]
) -> None:
    """Release the idle shares for which these wants would wait."""
    writers = [want.name for want in new if "shared" not in want.fields]
    for connection in connections:
        grants = _grants_of(connection, state)
        for name in writers:
            grant = grants.get(name)
            if grant is None or _kept(grant).handle:
                continue
            grant.check()  # the commit would no longer notice a loss
            del grants[name]
            _kept(grant).connections.discard(connection)
            for handle, failed in _finished([grant]):
                handle._release(failed, process.exiting)


def readers_to_keep(
    connections: list[Connection], state: ProcessState, new: list[Want]
) -> list[Want]:
    """Return the shared locks that the transactions can keep, and do not yet."""
    readers = [want for want in new if want.is_kept_reader]
    for connection in connections:
        grants = _grants_of(connection, state)
        if not connection.commit_on_exit or len(grants) + len(new) > MAX_LOCKS:
            return []
        readers = [want for want in readers if want.name not in grants]
    return readers


def keeps_any() -> bool:
    """Report whether one of the caller's transactions keeps a lock."""
    if not _open:
        return False
    transactions = map(_open.get, frameworks.django_transactions())
    return any(each and any(each.grants.values()) for each in transactions)


def is_kept_anywhere(state: ProcessState, wants: list[Want]) -> bool:
    """Report whether a transaction of any thread keeps one of these locks."""
    kept = (each.grants.get(state, {}) for each in _open.copy().values())
    return any(want.name in grants for grants in kept for want in wants)


def check(connections: list[Connection], state: ProcessState, new: list[Want]) -> None:
    """Refuse further locks that the transactions cannot keep, or not to any effect."""
    lock = new[0].name
    if new[0].is_once or new[0].is_candidate:
        raise Refusal.JOB.error(lock)
    for connection in connections:
        if not connection.commit_on_exit:
            raise Refusal.BY_HAND.error(lock)
        if _reads_snapshot(connection):
            raise Refusal.ISOLATION.error(lock)
        if len(_grants_of(connection, state)) + len(new) > MAX_LOCKS:
            error = Limit(
                f"lock {lock!r}: a transaction keeps its locks until it ends, and at "
                f"most {MAX_LOCKS} of them: take one lock for all the rows, or commit "
                "in batches"
            )
            error.lock = lock
            raise error


def keep(connections: list[Connection], handle: Releasable) -> None:
    """Lend the kept holds to a handle, and let the transactions keep them too."""
    state, session = handle._state, handle._session
    grants = [Grant(state, session, [hold]) for hold in handle._holds if hold.kept]
    reference = weakref.ref(handle, functools.partial(_on_drop, grants))
    for kept in map(_kept, grants):
        kept.handle = reference
    for connection in connections:
        if frameworks.is_in_test_case(connection):
            continue
        if connection not in _open:
            _open[connection] = _Transaction(connection)
        own = _open[connection].grants.setdefault(state, {})
        for grant in grants:
            own[grant.name] = grant
            _kept(grant).connections.add(connection)


def _grants_of(connection: Connection, state: ProcessState) -> dict[str, Grant]:
    transaction = _open.get(connection)
    return transaction.grants.get(state, {}) if transaction else {}


def _kept(grant: Grant) -> Kept:
    kept = grant._holds[0].kept
    assert kept
    return kept


def _is_share(grant: Grant) -> bool:
    return "shared" in grant._holds[0].want.fields


def _has_options(grant: Grant, want: Want) -> bool:
    asked = {key: value for key, value in want.fields.items() if key != "shared"}
    return asked.items() <= grant._holds[0].want.fields.items()


def _may_reuse_share(grant: Grant, want: Want) -> bool:
    """Report whether a reader can have the kept share. Others ask the service."""
    is_reader = "shared" in want.fields and not want.is_once
    return is_reader and not _kept(grant).handle and _has_options(grant, want)


def _check_reuse(grant: Grant, want: Want) -> None:
    """Raise unless the kept grant is idle, and has every option that is asked for."""
    if _kept(grant).handle:
        reason = "locks are not reentrant"
    elif want.is_candidate or not _has_options(grant, want):
        reason = "its transaction can take it again only with the same options"
    else:
        return grant.check()
    error = HeldByYou(
        f"lock {want.name!r} is already held by the code that is asking for it: "
        + reason
    )
    error.lock = want.name
    raise error


def _reads_snapshot(connection: Connection) -> bool:
    """Report whether the transaction may miss the commit of the lock's last holder."""
    if connection.vendor not in _ISOLATION_QUERIES:
        return False  # SQLite fails a write that follows a stale read
    level = chosen_levels.get(connection.atomic_blocks[0]) or _ask_level(connection)
    return not level.lower().startswith("read")


def _ask_level(connection: Connection) -> str:
    connection.validate_no_broken_transaction()
    # Django's own cursor would count in assertNumQueries.
    with connection.wrap_database_errors, connection.connection.cursor() as cursor:
        cursor.execute(_ISOLATION_QUERIES[connection.vendor])
        level: str = cursor.fetchall()[0][-1]
    return level


def _finished(grants: Iterable[Grant]) -> list[tuple[Releasable, bool]]:
    """Return handles for the holds that are over, and whether their work has failed."""
    groups: dict[tuple[Session, bool], Releasable] = {}
    for grant in grants:
        kept, hold = _kept(grant), grant._holds[0]
        if kept.is_over() and not hold.given_up:
            kept.handle = None
            empty = Releasable(grant._state, grant._session, [])
            key = grant._session, kept.has_failed
            groups.setdefault(key, empty)._holds.append(hold)
    return [(handle, failed) for (_, failed), handle in groups.items()]


def _on_drop(grants: list[Grant], _: object) -> None:
    for handle, failed in _finished(grants):
        handle._begin_release(failed, None)


def _after_fork() -> None:
    """Leave the open transactions, and their locks, to the parent."""
    frameworks.disown_transactions()
    for transaction in list(_open.values()):
        transaction.unwrap()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
