"""Calls the gate's functions in the database."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ...errors import Invalid, OutcomeUnknown, Refused
from .._fence import Token
from . import errors
from .adapter import Adapter, Row
from .drivers import server_warnings

_ARM_SECONDS = 10.0
_CANCEL_INTERVAL_SECONDS = 0.2

# In these statements, @ stands for the schema.
# This one is the procedure holdfast_arm without its commits.
_ARM_IN_TEST = """SELECT @.holdfast_guard_raise($1::text)::text
    FROM @.holdfast_guard_announce($1::text)"""
# The row lock makes this statement's commit wait for the standbys. Unlike the
# procedure, the statement can make sure that a cancelled wait sends its warning.
_AWAIT_STANDBYS = """SELECT set_config('client_min_messages', 'warning', true) AS a,
        CASE WHEN current_setting('synchronous_commit') IN ('off', 'local')
            THEN set_config('synchronous_commit', 'on', true) END AS b
    FROM @.holdfast_gate
    WHERE current_setting('synchronous_standby_names') <> '' AND lock = $1::text
    FOR KEY SHARE"""
_CARRY = """SELECT pg_current_xact_id()::text AS transaction,
        current_setting('holdfast.deferred', true)
            IS NOT DISTINCT FROM current_setting('holdfast.token')
        OR current_setting('transaction_read_only')::boolean AS queued
    FROM @.holdfast_carry($1::text, $2::text::interval)"""
# The guard of release 0.1.0 queues no check unless a guarded row is written.
_QUEUE_CHECK = """INSERT INTO @.holdfast_gate_step (lock, domain, slot, token)
    SELECT g.lock, j.its_domain, j.its_slot, coalesce(j.seen, '')
    FROM @.holdfast_gate AS g, @.holdfast_guard_judge(g.lock, $1::text, false) AS j
    WHERE g.lock = $2::text RETURNING ctid::text"""
_REMOVE_STEP = "DELETE FROM @.holdfast_gate_step WHERE ctid = $1::text::tid"
_IS_ARMED = """SELECT seen IS NOT NULL
    FROM @.holdfast_guard_judge($2::text, $1::text, false)"""


class Schema:
    """The functions that `holdfast gate sql install` has created in one schema."""

    def __init__(self, name: str, idle_seconds: float) -> None:
        self._name = name
        self._quoted = '"' + name.replace('"', '""') + '"'
        self.idle = f"{round(1000 * idle_seconds)} ms"

    async def arm(self, adapter: Adapter, token: Token) -> None:
        """Raise the mark to the token, also on the synchronous standbys."""
        try:
            async with adapter.autocommit(), _time_limit(adapter):
                if adapter.in_test:
                    await self._query(adapter, _ARM_IN_TEST, token.text)
                else:
                    with self._translated_errors():
                        await adapter.call(f"{self._quoted}.holdfast_arm", token.text)
                with server_warnings(await adapter.driver()) as warnings:
                    waited = await self._query(adapter, _AWAIT_STANDBYS, token.lock)
        except Exception as error:
            if errors.state(error) in (*errors.CONFLICTS, errors.CANCELLED):
                raise Refused("undrained", errors.message(error)) from error
            raise
        if waited and warnings:
            raise OutcomeUnknown(f"the standbys may lack the mark: {warnings[0]}")

    async def carry(self, adapter: Adapter, token: Token) -> str:
        """Have COMMIT check the token, and return the transaction's ID."""
        row = await self._query(adapter, _CARRY, token.text, self.idle)
        assert row
        transaction, queued = row
        if not queued:
            step = await self._query(adapter, _QUEUE_CHECK, token.text, token.lock)
            if step:
                await self._query(adapter, _REMOVE_STEP, step[0])
        return str(transaction)

    async def is_armed(self, adapter: Adapter, token: Token) -> bool:
        """Report whether the token is the mark, or raise `Refused`."""
        row = await self._query(adapter, _IS_ARMED, token.text, token.lock)
        return bool(row and row[0])

    async def _query(self, adapter: Adapter, sql: str, *parameters: str) -> Row | None:
        with self._translated_errors():
            return await adapter.query(sql.replace("@", self._quoted), *parameters)

    @contextlib.contextmanager
    def _translated_errors(self) -> Iterator[None]:
        try:
            with errors.refusals():
                yield
        except Exception as error:
            if errors.state(error) in errors.NOT_INSTALLED:
                raise Invalid(
                    f"the database has no gate in schema {self._name!r}: "
                    "run holdfast gate sql install"
                ) from error
            raise


@contextlib.asynccontextmanager
async def _time_limit(adapter: Adapter) -> AsyncIterator[None]:
    """Bound the arming without a session setting, which a pooler would pass on."""
    driver = await adapter.driver()
    if not adapter.asynchronous:
        with _cancel_after(driver, _ARM_SECONDS):
            yield
        return
    try:
        async with asyncio.timeout(_ARM_SECONDS) as limit:
            yield
    except TimeoutError:
        if not limit.expired():
            raise
        with contextlib.suppress(Exception):
            driver.terminate()  # asyncpg would wait for the call's next commit
        raise Refused(
            "undrained",
            f"the gate was not armed within {_ARM_SECONDS:g} s: "
            "an older commit or the standbys have not finished",
        ) from None


@contextlib.contextmanager
def _cancel_after(driver: Any, delay: float) -> Iterator[None]:
    done = threading.Event()

    def cancel() -> None:
        done.wait(delay)
        while not done.is_set():  # each commit of a procedure waits again
            with contextlib.suppress(driver.Error):
                driver.cancel()
            done.wait(_CANCEL_INTERVAL_SECONDS)

    thread = threading.Thread(target=cancel, name="holdfast-gate", daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
