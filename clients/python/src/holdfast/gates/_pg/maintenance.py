"""Lets the owner of guarded tables write without a token, inside one transaction."""

import contextlib
import secrets
from collections.abc import AsyncIterator

from ...errors import Invalid, Refused
from .._sql.adapter import Adapter, Status
from . import errors

# The active guards of this role's tables: the schemas of those that obey
# holdfast_unguarded, and the triggers of those from earlier releases.
_GUARDS = """SELECT
        array_agg(DISTINCT pronamespace::regnamespace::text) FILTER (WHERE obeys) AS a,
        string_agg(g.oid::text, ',') FILTER (WHERE NOT obeys) AS b
    FROM pg_trigger AS g JOIN pg_class AS c ON c.oid = tgrelid
        JOIN pg_proc AS p ON p.oid = tgfoid,
        LATERAL (SELECT prosrc ~ 'holdfast[._a-z]*unguarded'
            AND has_schema_privilege(pronamespace, 'USAGE')) AS version (obeys)
    WHERE tgname IN ('holdfast_guard', 'holdfast_guard_all') AND tgenabled <> 'D'
        AND pg_has_role(relowner, 'USAGE')"""

_MUST_NOT_COMMIT = "an unguarded block must not commit"
# COMMIT evaluates a holdable cursor, and this one fails. Unlike a deferred
# constraint, it needs no table, and SET CONSTRAINTS does not trigger it.
_PREVENT_COMMIT = f"""DECLARE {{cursor}} CURSOR WITH HOLD FOR
    SELECT ('holdfast: {_MUST_NOT_COMMIT}' || left(random()::text, 0))::int"""
_HAS_CURSOR = "SELECT true FROM pg_cursors WHERE name = $1::text"
# ALTER TABLE refuses a table that has deferred checks pending.
_SWITCH = """DO $$ DECLARE t record; BEGIN
    SET CONSTRAINTS ALL IMMEDIATE;
    FOR t IN SELECT tgrelid::regclass AS name, tgname
        FROM pg_trigger WHERE oid IN ({triggers}) ORDER BY tgrelid
    LOOP
        EXECUTE concat('ALTER TABLE ONLY ', t.name, ' {action} TRIGGER ', t.tgname);
    END LOOP;
    SET CONSTRAINTS ALL DEFERRED;
END $$"""


@contextlib.asynccontextmanager
async def unguarded(adapter: Adapter) -> AsyncIterator[None]:
    """Run a block without guards. No other transaction sees them turned off."""
    async with contextlib.AsyncExitStack() as stack:
        joins = adapter.in_transaction()
        if not joins:
            await stack.enter_async_context(_transaction(adapter))
        if await adapter.autocommits():
            raise Invalid("the connection is in autocommit mode: want a transaction")
        bypass = _Bypass(adapter, commits=not joins and not adapter.in_test)
        try:
            await bypass.start()
            yield
            await adapter.flush()
        except BaseException as error:
            # The caller may catch the error and commit. If these statements fail,
            # the transaction can only be rolled back, which restores the guards.
            with contextlib.suppress(Exception):
                await bypass.stop()
            if errors.from_database(error) and _MUST_NOT_COMMIT in str(error):
                raise Invalid(
                    f"{_MUST_NOT_COMMIT} while the guards are of an earlier release, "
                    "so it was rolled back: run holdfast gate sql install, or "
                    "PostgresGate.install_sql() in a new migration"
                ) from error
            raise
        await bypass.stop()


class _Bypass:
    """What one block has turned off. `commits` means that COMMIT follows the block."""

    def __init__(self, adapter: Adapter, commits: bool) -> None:
        self._adapter = adapter
        self._commits = commits
        self._schemas: list[str] = []
        self._triggers: str | None = None
        self._cursor = f"holdfast_{secrets.token_hex(8)}"

    async def start(self) -> None:
        row = await self._adapter.query(_GUARDS)
        assert row
        schemas, self._triggers = row
        for schema in schemas or []:
            was_on = await self._adapter.query(f"SELECT {schema}.holdfast_unguarded()")
            # Deferred triggers of the application may still write during COMMIT.
            if was_on != (True,) and not self._commits:
                self._schemas.append(schema)
        if self._triggers:
            # A commit would leave the triggers disabled for everybody.
            await self._adapter.query(_PREVENT_COMMIT.format(cursor=self._cursor))
            await self._switch("DISABLE")

    async def stop(self) -> None:
        adapter = self._adapter
        if not (adapter.in_test or adapter.in_transaction()):
            return  # the block has ended the transaction, and with it the bypass
        for schema in self._schemas:
            await adapter.query(f"SELECT {schema}.holdfast_unguarded(false)")
        if self._triggers and await adapter.query(_HAS_CURSOR, self._cursor):
            await self._switch("ENABLE ALWAYS")
            await adapter.query(f"CLOSE {self._cursor}")

    async def _switch(self, action: str) -> None:
        sql = _SWITCH.format(triggers=self._triggers, action=action)
        await self._adapter.query(sql)


@contextlib.asynccontextmanager
async def _transaction(adapter: Adapter) -> AsyncIterator[None]:
    checked = False

    async def check() -> None:
        nonlocal checked
        if adapter.status() is not Status.OPEN:
            raise Refused("aborted", "the block caught an error, or asked to roll back")
        checked = True

    await adapter.begin()
    try:
        yield
        if adapter.status() is not Status.ENDED:
            await adapter.commit_after(check)
        else:  # the block has ended it, so only the library's state is left to reset
            checked = True
            await adapter.commit()
    except BaseException as error:
        if not checked:
            with contextlib.suppress(Exception):  # the first error says more
                await adapter.rollback(error)
        raise
