"""Turns the guards of tables off inside one transaction."""

import contextlib
from collections.abc import AsyncIterator

from ...errors import Invalid, Refused
from .adapter import Adapter, Status

_GUARDS = "tgname IN ('holdfast_guard', 'holdfast_guard_all')"
_ALREADY_OFF = f"""SELECT coalesce(array_agg(oid), '{{}}')::text FROM pg_trigger
    WHERE {_GUARDS} AND tgenabled = 'D'"""


def _switch(action: str, except_triggers: str) -> str:
    # ALTER TABLE refuses a table that has deferred checks pending.
    return f"""DO $$ DECLARE t record; BEGIN
        SET CONSTRAINTS ALL IMMEDIATE;
        FOR t IN SELECT tgrelid::regclass AS name, tgname
            FROM pg_trigger AS g JOIN pg_class AS c ON c.oid = tgrelid
            WHERE {_GUARDS} AND pg_has_role(relowner, 'USAGE')
                AND g.oid <> ALL ('{except_triggers}'::oid[])
            ORDER BY tgrelid
        LOOP
            EXECUTE concat('ALTER TABLE ONLY ', t.name, ' {action} TRIGGER ', t.tgname);
        END LOOP;
        SET CONSTRAINTS ALL DEFERRED;
    END $$"""


@contextlib.asynccontextmanager
async def unguarded(adapter: Adapter) -> AsyncIterator[None]:
    """Run a block without guards. No other session sees them turned off."""
    async with contextlib.AsyncExitStack() as stack:
        if not adapter.in_transaction():
            await stack.enter_async_context(_transaction(adapter))
        if await adapter.autocommits():
            raise Invalid("the connection is in autocommit mode: want a transaction")
        row = await adapter.query(_ALREADY_OFF)
        assert row
        restore = _switch("ENABLE ALWAYS", row[0])
        await adapter.query(_switch("DISABLE", row[0]))
        try:
            yield
            await adapter.flush()
        except BaseException:
            # The caller may catch the error and commit. If this statement fails,
            # the transaction can only be rolled back, which restores the guards.
            with contextlib.suppress(Exception):
                await adapter.query(restore)
            raise
        await adapter.query(restore)


@contextlib.asynccontextmanager
async def _transaction(adapter: Adapter) -> AsyncIterator[None]:
    await adapter.begin()
    try:
        yield
        if adapter.status() is not Status.OPEN:
            raise Refused("aborted", "the block asked for a rollback")
    except BaseException as error:
        with contextlib.suppress(Exception):  # the first error says more
            await adapter.rollback(error)
        raise
    await adapter.commit()
