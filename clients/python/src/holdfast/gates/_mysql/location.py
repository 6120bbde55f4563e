"""Finds a gate that has a database of its own."""

from .._sql.adapter import Adapter
from . import errors

_SUFFIX = "_holdfast"
_MAX_DATABASES = 10_000


def quote(name: str) -> str:
    """Return a name as an identifier."""
    return f"`{name.replace('`', '``')}`"


class Locations:
    """Remembers which databases keep their gate apart.

    The rule is that of the holdfast command: if shop has no table holdfast_gate,
    its gate is in shop_holdfast. One gate object may serve many tenants' databases.
    """

    def __init__(self) -> None:
        self._apart: set[str] = set()

    async def known(self, adapter: Adapter) -> str | None:
        """Return the gate's database, if `search` has found it apart."""
        if not self._apart:
            return None
        current = await _current(adapter)
        return current + _SUFFIX if current in self._apart else None

    async def search(self, adapter: Adapter) -> str | None:
        """Return the gate's database, if it is not the connection's current one."""
        current = await _current(adapter)
        self._apart.discard(current)
        if not current or await _has_gate(adapter, current):
            return None
        if not await _has_gate(adapter, current + _SUFFIX):
            return None
        if len(self._apart) < _MAX_DATABASES:
            self._apart.add(current)
        return current + _SUFFIX


async def _current(adapter: Adapter) -> str:
    (name,) = await adapter.query("SELECT IFNULL(DATABASE(), '')") or ()
    return name.decode() if isinstance(name, bytes) else str(name)


async def _has_gate(adapter: Adapter, database: str) -> bool:
    # A query of information_schema would begin a transaction, or fix its snapshot.
    try:
        await adapter.query(f"SHOW CREATE TABLE {quote(database)}.holdfast_gate")
    except Exception as error:
        if errors.number(error) not in errors.MISSING:
            raise
        return False
    return True
