"""The statements of a job scope on MySQL."""

import weakref
from dataclasses import dataclass, field
from typing import Any

from ...errors import HoldfastError
from .._fence import Token
from .._sql.adapter import Adapter
from .driver import stop_reconnecting
from .procedures import Procedures

_REFUSE = (
    "SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = "
    "'ZHF31: this connection cannot reconnect inside gate.job: open a new one'"
)


@dataclass(frozen=True)
class MySQLJoiner:
    """Calls holdfast_join and holdfast_leave."""

    procedures: Procedures

    async def join(self, adapter: Adapter, token: Token, trust_proxy: bool) -> None:
        driver = await adapter.driver()
        stop_reconnecting(driver)
        joined = await self.procedures.join(adapter, token)
        new = _Session(getattr(driver, "init_command", None))
        session = _sessions.setdefault(driver, new)
        session.joins.append((token, joined))
        session.prepare_reconnection(driver)

    async def leave(self, adapter: Adapter, token: Token) -> None:
        driver = await adapter.driver()
        session = _sessions[driver]
        joined = dict(session.joins)[token]  # the latest, as scopes nest
        session.joins.remove((token, joined))
        session.prepare_reconnection(driver)
        await joined.leave(adapter, token)

    async def check(self, adapter: Adapter, token: Token) -> None:
        if adapter.in_test:
            return await self.procedures.judge(adapter, token)
        verdict = await self.procedures.try_tokens(adapter, [token])
        if isinstance(verdict, HoldfastError):
            raise verdict

    async def destination(self, adapter: Adapter) -> object:
        driver = await adapter.driver()
        host = getattr(driver, "host", None) or driver.get_host_info().split()[0]
        return host.lower(), driver.port, await adapter.query("SELECT DATABASE()")


@dataclass
class _Session:
    """The tokens that a driver's connection has joined, and in which gates."""

    init_command: str | None
    joins: list[tuple[Token, Procedures]] = field(default_factory=list)

    def prepare_reconnection(self, driver: Any) -> None:
        """PyMySQL's ping can reconnect, and runs only init_command before the job."""
        if not hasattr(driver, "init_command"):
            return
        if not self.joins:
            driver.init_command = self.init_command
        elif self.init_command or len(self.joins) > 1:  # it is one statement
            driver.init_command = _REFUSE
        else:
            token, procedures = self.joins[0]
            driver.init_command = procedures.rejoin(token)


_sessions: weakref.WeakKeyDictionary[Any, _Session] = weakref.WeakKeyDictionary()
