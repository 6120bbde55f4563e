"""The statements of a job scope on MySQL."""

import weakref
from dataclasses import dataclass, field
from typing import Any

from ...errors import HoldfastError
from .._fence import Token
from .._sql.adapter import Adapter
from . import procedures
from .driver import stop_reconnecting

_REFUSE = (
    "SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = "
    "'ZHF31: this connection cannot reconnect inside gate.job: open a new one'"
)


@dataclass(frozen=True)
class MySQLJoiner:
    """Calls holdfast_join and holdfast_leave."""

    async def join(self, adapter: Adapter, token: Token, trust_proxy: bool) -> None:
        driver = await adapter.driver()
        stop_reconnecting(driver)
        await procedures.join(adapter, token)
        if hasattr(driver, "init_command"):
            rejoin = _rejoins.setdefault(driver, _Rejoin(driver.init_command))
            rejoin.tokens.append(token)
            driver.init_command = rejoin.command()

    async def leave(self, adapter: Adapter, token: Token) -> None:
        driver = await adapter.driver()
        if hasattr(driver, "init_command"):
            rejoin = _rejoins[driver]
            rejoin.tokens.remove(token)
            driver.init_command = rejoin.command()
        await procedures.leave(adapter, token)

    async def check(self, adapter: Adapter, token: Token) -> None:
        if adapter.in_test:
            return await procedures.judge(adapter, token)
        verdict = await procedures.try_tokens(adapter, [token])
        if isinstance(verdict, HoldfastError):
            raise verdict

    async def destination(self, adapter: Adapter) -> object:
        driver = await adapter.driver()
        host = getattr(driver, "host", None) or driver.get_host_info().split()[0]
        return host.lower(), driver.port, await adapter.query("SELECT DATABASE()")


@dataclass
class _Rejoin:
    """PyMySQL's ping can reconnect, and runs only the init_command before the job."""

    original: str | None
    tokens: list[Token] = field(default_factory=list)

    def command(self) -> str | None:
        if not self.tokens:
            return self.original
        if self.original or len(self.tokens) > 1:  # there is room for one statement
            return _REFUSE
        lock, text = self.tokens[0].lock.encode(), self.tokens[0].text.encode()
        return f"CALL holdfast_join(x'{lock.hex()}', x'{text.hex()}')"


_rejoins: weakref.WeakKeyDictionary[Any, _Rejoin] = weakref.WeakKeyDictionary()
