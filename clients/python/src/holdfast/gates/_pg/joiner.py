"""The statements of a job scope on PostgreSQL."""

from dataclasses import dataclass, field

from ..._runtime.catalog import catalog_advice
from ...errors import Invalid, Refused
from .._fence import ARM_ADVICE, Token
from .._sql.adapter import Adapter
from . import errors
from .schema import Schema

_POOLER = "ZHF30"
_OUTDATED = ("ZHF32", *errors.NOT_INSTALLED)
_NO_RIGHTS = "42501"
# A successor ends connections before its mark is visible. This waits for its commit.
_AWAIT_ARMING = """SELECT 1 FROM @.holdfast_gate JOIN @.holdfast_gate_mark USING (lock)
    WHERE lock = $1::text FOR SHARE"""


@dataclass(frozen=True)
class PostgresJoiner:
    """Calls holdfast_join and holdfast_leave in one schema."""

    quoted: str
    schema: Schema = field(compare=False)

    async def join(self, adapter: Adapter, token: Token, trust_proxy: bool) -> None:
        driver = await adapter.driver()
        if hasattr(driver, "get_server_pid"):
            pid = str(driver.get_server_pid())
        else:
            pid = str(driver.info.backend_pid)
        try:
            if trust_proxy:
                await self._call(adapter, "holdfast_join($1::text, NULL)", token.text)
            else:
                call = "holdfast_join($1::text, $2::text::bigint)"
                await self._call(adapter, call, token.text, pid)
        except Exception as error:
            if failure := errors.refusal(error) or self._misuse(error):
                raise failure from error
            raise

    async def leave(self, adapter: Adapter, token: Token) -> None:
        await self._call(adapter, "holdfast_leave($1::text)", token.text)

    async def check(self, adapter: Adapter, token: Token) -> None:
        async with adapter.autocommit():
            try:
                await adapter.query(_AWAIT_ARMING.replace("@", self.quoted), token.lock)
            except Exception as error:
                # Above READ COMMITTED, the wait ends with a serialization failure.
                if errors.state(error) != "40001":
                    raise
            if not await self.schema.is_armed(adapter, token):
                raise Refused("unarmed", ARM_ADVICE)

    async def destination(self, adapter: Adapter) -> object:
        driver = await adapter.driver()
        if hasattr(driver, "info"):
            return driver.info.host, driver.info.port, driver.info.dbname
        # asyncpg does not tell its address. A pooler reports a process ID of its own.
        server = "inet_server_addr(), current_setting('port'), current_database()"
        is_direct = f"pg_backend_pid() = {driver.get_server_pid()}"
        return await adapter.query(f"SELECT {server}, {is_direct}")

    async def _call(self, adapter: Adapter, procedure: str, *parameters: str) -> None:
        async with adapter.autocommit():
            await adapter.call(f"CALL {self.quoted}.{procedure}", *parameters)

    def _misuse(self, error: Exception) -> Invalid | None:
        state, message = errors.state(error), errors.message(error)
        if state == _POOLER:
            return Invalid(
                f"{message}; if the proxy keeps one server session for each client, "
                "pass trust_proxy=True"
            )
        if state in _OUTDATED:
            return Invalid(
                f"the gate in schema {self.quoted} is missing or out of date: run "
                "holdfast gate sql install, or PostgresGate.install_sql() in a new "
                "migration"
            )
        if state == _NO_RIGHTS:
            if advice := catalog_advice(message):
                return Invalid(f"{message}; {advice}")
            return Invalid(
                f"{message}: grant USAGE on schema {self.quoted}, SELECT, INSERT, "
                "UPDATE and DELETE on its tables, and EXECUTE on its routines"
            )
        return None
