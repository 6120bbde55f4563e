"""Keeps idle connections, and limits new ones (rule C7 of the protocol)."""

import ssl
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field

from .._rpc.http import Connection, Endpoint
from .._runtime.native import new_mutex
from .._runtime.time import now

_BUDGET = 4
_MAX_IDLE = 32
# For this long after an attempt was answered, every caller may make its own.
_RESPONSIVE_SECONDS = 1.0


@dataclass
class _Server:
    """The connections to one endpoint that no caller owns."""

    idle: list[Connection] = field(default_factory=list)
    attempts: dict[Connection, float] = field(default_factory=dict)  # start times
    responsive_until: float = 0.0
    refilled_at: float = 0.0  # when the budget is full again


class Pool:
    """The client's threads share it, and none of them blocks in it.

    A connection is charged to the budget when it fails or is replaced. Those that
    work cost nothing, because each concurrent call needs one.
    """

    def __init__(self, ttl: float) -> None:
        self._refill_seconds = min(1.0, ttl / 8)
        self._repeat_seconds = min(2.0, max(ttl / 4, 0.3))
        self._mutex = new_mutex()
        self._servers: defaultdict[Endpoint, _Server] = defaultdict(_Server)
        self.watchers: set[Callable[[], None]] = set()  # told to try `take` again

    def has_idle(self, endpoint: Endpoint) -> bool:
        """Report whether a connection to the endpoint has been kept."""
        with self._mutex:
            return bool(self._servers[endpoint].idle)

    def take(
        self, endpoint: Endpoint, context: ssl.SSLContext | None, repeats: bool
    ) -> Connection | None:
        """Begin an attempt with a kept or an unconnected connection, if one is due.

        `repeats` says that the caller's previous attempt is still unanswered.
        """
        with self._mutex:
            server = self._servers[endpoint]
            while server.idle:
                connection = server.idle.pop()
                if connection.context is context and connection.is_reusable():
                    break
                connection.abort()
            else:
                if not self._may_dial(server, repeats):
                    return None
                connection = Connection(endpoint, context)
            server.attempts[connection] = now()
            return connection

    def claim(self, connection: Connection) -> None:
        """End an attempt that was answered. The caller now owns the connection."""
        with self._mutex:
            server = self._servers[connection.endpoint]
            server.attempts.pop(connection, None)
            server.responsive_until = now() + _RESPONSIVE_SECONDS
        self._notify()

    def put(self, connection: Connection) -> None:
        """Keep a connection if it works, and otherwise charge it to the budget."""
        with self._mutex:
            server = self._servers[connection.endpoint]
            server.attempts.pop(connection, None)
            if connection.is_reusable() and len(server.idle) < _MAX_IDLE:
                server.idle.append(connection)
            else:
                connection.abort()
                if connection.connected:
                    self._charge(server)
        self._notify()

    def served(self, endpoint: Endpoint) -> None:
        """Add one connection to the budget."""
        with self._mutex:
            self._servers[endpoint].refilled_at -= self._refill_seconds

    def broke(self, endpoint: Endpoint) -> None:
        """Record that a connection broke or fell silent, as the idle ones may have."""
        with self._mutex:
            server = self._servers[endpoint]
            self._charge(server)
            while server.idle:
                server.idle.pop().abort()

    def replace(self, endpoint: Endpoint) -> None:
        """Close the idle connections, if the budget then allows a new one."""
        with self._mutex:
            allowed = self._budget(self._servers[endpoint]) >= 2
        if allowed:
            self.broke(endpoint)

    def clear(self) -> None:
        """End the idle connections and the attempts. The budgets stay."""
        with self._mutex:
            for server in self._servers.values():
                for connection in [*server.idle, *server.attempts]:
                    connection.abort()
                server.idle.clear()
                server.attempts.clear()

    def _may_dial(self, server: _Server, repeats: bool) -> bool:
        if self._budget(server) < 1:
            return False
        if not repeats and now() < server.responsive_until:
            return True
        # Each repeat of a TLS handshake waits longer: the server is probably busy.
        handshakes = sum(bool(c.context and c.connected) for c in server.attempts)
        overdue = now() - self._repeat_seconds * (1 + handshakes)
        return all(started <= overdue for started in server.attempts.values())

    def _budget(self, server: _Server) -> float:
        return _BUDGET - max(server.refilled_at - now(), 0) / self._refill_seconds

    def _charge(self, server: _Server) -> None:
        left = max(self._budget(server) - 1, 0)
        server.refilled_at = now() + (_BUDGET - left) * self._refill_seconds
        server.responsive_until = 0.0

    def _notify(self) -> None:
        for watcher in self.watchers.copy():
            watcher()
