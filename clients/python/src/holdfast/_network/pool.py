"""Keeps idle connections, and limits new ones (rule C7 of the protocol)."""

import ssl
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field

from .._rpc.http import Connection, Endpoint
from .._runtime.native import new_mutex
from .._runtime.time import now
from .reconnect import BUDGET, AddressState, decide, refill_seconds

_MAX_IDLE = 32
# For this long after an attempt was answered, every caller may make its own.
_RESPONSIVE_SECONDS = 1.0


@dataclass(frozen=True)
class _Attempt:
    started_at: float
    on_kept: bool


@dataclass
class _Server:
    """The connections to one endpoint that no caller owns."""

    idle: list[Connection] = field(default_factory=list)
    attempts: dict[Connection, _Attempt] = field(default_factory=dict)  # oldest first
    responsive_until: float = 0.0
    refilled_at: float = 0.0  # when the budget is full again

    def handshake(self) -> _Attempt | None:
        """Return the newest attempt if it is an unanswered TLS handshake."""
        if not self.attempts:
            return None
        connection, attempt = next(reversed(self.attempts.items()))
        accepted = connection.context is not None and connection.connected
        return attempt if accepted and not attempt.on_kept else None


class Pool:
    """The client's threads share it, and none of them blocks in it.

    A connection is charged to the budget when it fails or is replaced. Those that
    work cost nothing, because each concurrent call needs one.
    """

    def __init__(self, ttl: float) -> None:
        self._ttl = ttl
        self._refill_seconds = refill_seconds(ttl)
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
            while server.idle and not (
                server.idle[-1].context is context and server.idle[-1].is_reusable()
            ):
                server.idle.pop().abort()
            reuse, delay = decide(self._state(server, repeats))
            if delay > 0:
                return None
            connection = server.idle.pop() if reuse else Connection(endpoint, context)
            server.attempts[connection] = _Attempt(now(), reuse)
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
            # The connection that is given up is charged too.
            debt = self._debt(self._servers[endpoint]) + self._refill_seconds
        reuse, _ = decide(AddressState(self._ttl, debt, kept=True, refused=True))
        if not reuse:
            self.broke(endpoint)

    def clear(self) -> None:
        """End the idle connections and the attempts. The budgets stay."""
        with self._mutex:
            for server in self._servers.values():
                for connection in [*server.idle, *server.attempts]:
                    connection.abort()
                server.idle.clear()
                server.attempts.clear()

    def _state(self, server: _Server, repeats: bool) -> AddressState:
        at, debt, kept = now(), self._debt(server), bool(server.idle)
        attempts = list(server.attempts.values())
        if not attempts or not repeats and at < server.responsive_until:
            return AddressState(self._ttl, debt, kept)
        others = [other for other in self._servers.values() if other is not server]
        rivals = [other.handshake() for other in others] if server.handshake() else []
        return AddressState(
            self._ttl,
            debt,
            kept,
            attempts=[at - attempt.started_at for attempt in attempts],
            on_kept=attempts[-1].on_kept,
            rivals=[at - rival.started_at for rival in rivals if rival],
        )

    def _debt(self, server: _Server) -> float:
        return max(server.refilled_at - now(), 0.0)

    def _charge(self, server: _Server) -> None:
        debt = self._debt(server) + self._refill_seconds
        server.refilled_at = now() + min(debt, BUDGET * self._refill_seconds)
        server.responsive_until = 0.0

    def _notify(self) -> None:
        for watcher in self.watchers.copy():
            watcher()
