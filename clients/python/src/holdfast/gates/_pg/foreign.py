"""Guards the end of a transaction that other code manages, after `carry`.

Two things would go unnoticed there. After an error that the application caught,
the commit rolls back and succeeds. And a rollback to an earlier savepoint undoes
`carry`, so that unguarded tables are written without a check.
"""

import contextlib
import contextvars
import functools
import sys
from collections.abc import Callable, Iterator
from typing import Any

from ..._runtime.callbacks import warn, warn_once
from ...errors import Refused
from .._sql import blocking
from .._sql.adapter import Adapter, Status
from .._sql.connections import Source
from .._sql.django import unwrap
from . import errors
from .drivers import Psycopg, driver_status, last_error
from .orms import POSTGRES
from .transaction import Claim, find_refusal

_WAS_ABORTED = "SELECT pg_xact_status($1::text::xid8) = 'aborted'"
_HAS_LOST_TOKENS = """SELECT pg_current_xact_id_if_assigned()::text = $1::text
    AND coalesce(current_setting('holdfast.token', true), '') = ''"""

# What the innermost block of `refusals` asks when it ends.
_Check = Callable[[], Refused | None]
_checks: contextvars.ContextVar[list[_Check] | None] = contextvars.ContextVar(
    "holdfast_checks", default=None
)


@contextlib.contextmanager
def refusals() -> Iterator[None]:
    """Raise the gate's refusals, also those that the block has caught."""
    checks: list[_Check] = []
    outer = _checks.get()
    _checks.set(checks)
    try:
        with errors.refusals():
            yield
    finally:
        _checks.set(outer)
    for check in checks:
        if refused := check():
            raise refused


def watch(
    source: Source, target: Any, driver: Any, transaction: str, claims: list[Claim]
) -> None:
    """Follow a transaction to its end. `target` is what `carry` was given."""
    check: _Check
    if owner := _owner_of(target, driver):
        check = _hook(owner, driver, transaction, claims).refusal
    else:
        warn_once(
            "carry cannot see how this transaction ends, so a refusal that is caught "
            "can look like success: use gate.fenced"
        )
        check = functools.partial(_ask_if_closed, source, driver, transaction, claims)
    if (checks := _checks.get()) is not None:
        checks.append(check)


def _owner_of(target: Any, driver: Any) -> Any:
    """Return the object whose `commit` or `rollback` will end the transaction."""
    django = getattr(target, "db", target)
    if hasattr(django, "in_atomic_block"):
        return unwrap(django)
    # psycopg's transaction() calls neither, and those of psycopg2 cannot be replaced.
    if hasattr(driver, "pgconn") and not getattr(driver, "_num_transactions", 0):
        return driver
    return None


def _hook(owner: Any, driver: Any, transaction: str, claims: list[Claim]) -> "_Hook":
    hook = getattr(owner, "_holdfast_hook", None)
    if isinstance(hook, _Hook):
        if hook.transaction == transaction:
            hook.claims += claims
            return hook
        hook.remove()
    return _Hook(owner, driver, transaction, claims)


class _Wrapper:
    """Replaces one method of an object. After `remove`, it calls the previous one."""

    def __init__(self, owner: Any, name: str, action: Callable[[], None]) -> None:
        current = vars(owner).get(name)
        if type(current) is _Wrapper:  # other code has put a removed one back
            current.remove()
        self._owner = owner
        self._name = name
        self._was_set = name in vars(owner)
        self._previous: Callable[[], None] = getattr(owner, name)
        self._action = action
        functools.update_wrapper(self, self._previous, updated=())
        setattr(owner, name, self)

    def __call__(self) -> None:
        self._action()

    def remove(self) -> None:
        """Restore the method, unless other code has wrapped it since."""
        self._action = self._previous
        if vars(self._owner).get(self._name) is not self:
            return
        if self._was_set:
            setattr(self._owner, self._name, self._previous)
        else:
            delattr(self._owner, self._name)
            self._action = getattr(self._owner, self._name)


class _Hook:
    """Replaces `commit` and `rollback` of one connection, until either is called.

    Neither Django nor psycopg offers a callback that runs before these. Other code
    may wrap the same methods, before or after this hook does.
    """

    def __init__(
        self, owner: Any, driver: Any, transaction: str, claims: list[Claim]
    ) -> None:
        self.transaction = transaction
        self.claims = claims
        self._owner = owner
        self._driver = driver
        self._refused: Refused | None = None
        self._in_atomic = getattr(owner, "in_atomic_block", False)
        self._outer_exception = sys.exception()
        self._next_commit = _Wrapper(owner, "commit", self._commit)
        self._next_rollback = _Wrapper(owner, "rollback", self._rollback)
        owner._holdfast_hook = self

    def refusal(self) -> Refused | None:
        """Return the refusal that made the transaction roll back."""
        return self._refused

    def remove(self) -> None:
        """Give the connection its previous methods back."""
        self._next_commit.remove()
        self._next_rollback.remove()
        del self._owner._holdfast_hook

    def _commit(self) -> None:
        self.remove()
        status = driver_status(self._driver)
        if status is Status.FAILED:
            return self._end_failed(looks_like_success=True)
        if status is Status.OPEN:
            try:
                blocking.run(self._restore_tokens(POSTGRES.adapt(self._owner, False)))
            except BaseException:
                with contextlib.suppress(Exception):  # the first error says more
                    self._owner.rollback()
                raise
        self._next_commit()

    def _rollback(self) -> None:
        self.remove()
        if driver_status(self._driver) is not Status.FAILED:
            self._next_rollback()
            return
        # After an error that was caught, atomic() rolls back and returns normally.
        no_exception = sys.exception() is self._outer_exception
        self._end_failed(looks_like_success=self._in_atomic and no_exception)

    async def _restore_tokens(self, adapter: Adapter) -> None:
        """Carry the tokens again if savepoints have undone all of them."""
        row = await adapter.query(_HAS_LOST_TOKENS, self.transaction)
        if row and row[0]:
            for claim in self.claims:
                await claim.schema.carry(adapter, claim.token)

    def _end_failed(self, looks_like_success: bool) -> None:
        detail, refused = last_error(self._driver), None
        self._next_rollback()
        with contextlib.suppress(Exception):  # the database may be unreachable
            adapter = Psycopg(self._driver)
            refused = blocking.run(_explain(adapter, self.transaction, self.claims))
        if not refused and "holdfast: " in detail:
            refused = Refused("aborted", detail.partition("holdfast: ")[2])
        if refused and looks_like_success:
            raise refused
        self._refused = refused
        if refused or looks_like_success:
            lock = self.claims[-1].token.lock
            warn(f"a transaction of lock {lock!r} was rolled back: {refused or detail}")


def _ask_if_closed(
    source: Source, driver: Any, transaction: str, claims: list[Claim]
) -> Refused | None:
    # An open connection may be the last one of the pool that the gate would ask.
    if not driver.closed:
        return None
    explain = functools.partial(_explain, transaction=transaction, claims=claims)
    return blocking.run(source.run(explain))


async def _explain(
    adapter: Adapter, transaction: str, claims: list[Claim]
) -> Refused | None:
    """Return the refusal that explains why a transaction has not committed."""
    async with adapter.autocommit():
        row = await adapter.query(_WAS_ABORTED, transaction)
    if row and row[0]:
        return await find_refusal(adapter, claims, wants_armed=True)
    return None
