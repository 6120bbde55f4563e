"""Holds back the waits that would exceed the service's limit for one session."""

from collections import OrderedDict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .request import Request

# A session may hold and await 10,000 locks. The rest is left for holds and tries.
MAX_WAITS = 8000
_MAX_WAITS_PER_LOCK = 2000


class LocalQueues:
    """Admits the requests for each lock in order. It always admits the first."""

    def __init__(self) -> None:
        self._admitted: dict[str, int] = {}
        self._total = 0
        self._held_back: "dict[str, OrderedDict[Request, None]]" = {}

    def enter(self, lock: str, request: "Request") -> bool:
        """Return whether the request may ask now. Otherwise `leave` tells it later."""
        if lock not in self._held_back and self._admit(lock):
            return True
        self._held_back.setdefault(lock, OrderedDict())[request] = None
        return False

    def leave(self, lock: str, request: "Request") -> None:
        """Remove a request, and admit those behind it."""
        queue = self._held_back.get(lock)
        if queue and request in queue:
            del queue[request]
        else:
            self._total -= 1
            self._admitted[lock] -= 1
            if self._admitted[lock] == 0:
                del self._admitted[lock]
            while queue and self._admit(lock):
                queue.popitem(last=False)[0].ask()
        if queue is not None and not queue:
            del self._held_back[lock]

    def _admit(self, lock: str) -> bool:
        count = self._admitted.get(lock, 0)
        if count and (count >= _MAX_WAITS_PER_LOCK or self._total >= MAX_WAITS):
            return False
        self._admitted[lock] = count + 1
        self._total += 1
        return True
