"""What a client knows about its service: which one it is, and where it runs."""

import _socket
import ipaddress
import socket
from collections.abc import Iterable

from .._config.addresses import Address, parse_advertised
from .._config.settings import Settings
from .._rpc.http import Endpoint
from .._rpc.replies import Message, Misconfigured, Retry
from .._runtime.callbacks import warn
from .._runtime.native import new_mutex
from .._runtime.time import now

_MAX_MEMBERS = 64
_FAILURE_MEMORY_SECONDS = 30.0
# How long a client that has lost its server waits at another for a new leader.
_ELECTION_SECONDS = 1.5
# How long the service must be missing before the client moves to its replacement.
_ADOPTION_SECONDS = 3.0


class Directory:
    """The servers' addresses and their health. The client's threads share it."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._members: list[Address] = []
        self._resolved: dict[Address, list[Endpoint]] = {}
        self._failed_at: dict[Endpoint, float] = {}
        self._passed_at: dict[Endpoint, float] = {}
        # The first server to fail since a call was served.
        self._lost: Endpoint | None = None
        self._election_until = 0.0
        self.resolving: set[Address] = set()
        # A leader that could not be reached directly, and when to try it again.
        self.unreachable: dict[Address, float] = {}
        self.preferred: Endpoint | None = None  # the last one that served a call

    def addresses(self) -> list[Address]:
        """Return the configured addresses, followed by the members' other ones."""
        return list(dict.fromkeys([*self._settings.addresses, *self._members]))

    def advertised(self, text: str) -> Address | None:
        """Parse an address that a server has named, if the client may use it."""
        address, files = parse_advertised(text), self._settings.files
        if address and files.token and not files.tls and not address.is_loopback():
            return None  # the token would travel unencrypted
        return address

    def set_members(self, texts: Iterable[str]) -> None:
        """Replace the addresses that the members advertise."""
        members = [address for address in map(self.advertised, texts) if address]
        self._members = members[:_MAX_MEMBERS]

    def is_member(self, address: Address) -> bool:
        """Report whether the address is known to lead to one member only."""
        return len(self._members) > 1 and self._members.count(address) == 1

    def endpoints(self, address: Address) -> list[Endpoint]:
        """Return the IP addresses that were found last, without a lookup."""
        if is_numeric(address):
            return [Endpoint(address, address.host)]
        return self._resolved.get(address, [])

    def resolve(self, address: Address) -> list[Endpoint]:
        """Look up a name. This blocks, and a failure keeps the earlier result."""
        self.resolving.add(address)
        try:
            found = _getaddrinfo(address.host)
        finally:
            self.resolving.discard(address)
        endpoints = [Endpoint(address, ip) for ip in sorted(set(found))]
        self._resolved[address] = endpoints
        return endpoints

    def served(self, endpoint: Endpoint) -> None:
        """Record that the service has a leader, which this endpoint reaches."""
        self._lost, self._election_until = None, 0.0
        self.preferred = self.preferred or endpoint

    def failed(self, endpoint: Endpoint) -> None:
        """Make all callers leave an endpoint."""
        self._failed_at[endpoint] = now()
        self.passed(endpoint)
        if self._lost is None:
            patience = min(_ELECTION_SECONDS, self._settings.ttl / 10)
            self._lost, self._election_until = endpoint, now() + patience

    def just_lost(self) -> Endpoint | None:
        """Return the server that failed, while the others may be replacing it."""
        return self._lost if now() < self._election_until else None

    def passed(self, endpoint: Endpoint) -> None:
        """Put an endpoint behind the others for a while."""
        self._passed_at[endpoint] = now()
        if self.preferred == endpoint:
            self.preferred = None

    def last_failure(self, endpoint: Endpoint) -> float:
        """Return the time of the latest failure, or 0."""
        return self._failed_at.get(endpoint, 0.0)

    def rank(self, endpoint: Endpoint, connected: bool) -> tuple[float, bool, bool]:
        """Return a key that sorts the most promising endpoint first."""
        preferred = endpoint == self.preferred
        passed_at = self._passed_at.get(endpoint, 0.0)
        if preferred or now() - passed_at >= _FAILURE_MEMORY_SECONDS:
            passed_at = 0.0
        return passed_at, not connected, not preferred


def is_numeric(address: Address) -> bool:
    """Report whether the host is an IP address."""
    try:
        ipaddress.ip_address(address.host)
    except ValueError:
        return False
    return True


def _getaddrinfo(host: str) -> list[str]:
    look_up = socket.getaddrinfo
    if str(getattr(look_up, "__module__", "")).startswith("gevent"):
        look_up = _socket.getaddrinfo  # type: ignore[assignment]
    return [str(entry[4][0]) for entry in look_up(host, None, 0, socket.SOCK_STREAM)]


class Identity:
    """Keeps a client with one service. Two services do not exclude each other."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._mutex = new_mutex()
        self._own: Message = {}  # the status of one of its members
        self._missing_since: float | None = None
        self._successor_since: float | None = None

    @property
    def incarnation(self) -> str:
        """The service's incarnation, or "" before the first contact."""
        return str(self._own.get("incarnation", ""))

    def check(self, address: Address, status: Message) -> None:
        """Raise `Retry` if the server may belong to another service."""
        pinned, domain = self._settings.domain, status.get("domain", "")
        incarnation, has_state = status.get("incarnation"), "appliedIndex" in status
        with self._mutex:
            if self._own and incarnation == self.incarnation:
                self._missing_since = self._successor_since = None
                self._own = status if has_state else self._own
                return
            if not incarnation or not has_state:
                raise Retry(f"{address} does not say which service it belongs to")
            if pinned and domain != pinned:
                raise Misconfigured(
                    f"{address} belongs to another lock service: its domain is "
                    f"{domain:.32}, and HOLDFAST_SERVICE_DOMAIN requires {pinned}"
                )
            if self._own:
                if self._successor_since is None and self._succeeds_own(status):
                    self._successor_since = now()
                raise Retry(
                    f"{address} belongs to another lock service (incarnation "
                    f"{incarnation:.16}, not {self.incarnation})"
                )
            self._own = status

    def is_superseded(self, others: dict[Address, Message]) -> bool:
        """Report whether a restored service has taken over. See `adopt` for `others`.

        It may be granting this client's locks already. The delay keeps a short
        fault from costing a lock while a restored copy runs beside the service.
        """
        with self._mutex:
            since = self._successor_since
            if since is None or now() - since < _ADOPTION_SECONDS:
                return False
            return any(map(self._succeeds_own, others.values()))

    def adopt(self, others: dict[Address, Message]) -> bool:
        """Move to a restored service, or to one at every configured address.

        `others` has the statuses from a search that did not find the own service.
        """
        with self._mutex:
            if not self._own or not others:
                return False
            if self._missing_since is None:
                self._missing_since = self._successor_since or now()
            if now() - self._missing_since < _ADOPTION_SECONDS:
                return False
            for status in others.values():
                if self._replaces_own(status, others):
                    self._own = status
                    self._missing_since = self._successor_since = None
                    warn("the lock service was replaced; the client uses the new one")
                    return True
        return False

    def _succeeds_own(self, status: Message) -> bool:
        newer: bool = status.get("epoch", 0) > self._own.get("epoch", 0)
        return newer and status.get("domain") == self._own.get("domain")

    def _replaces_own(self, status: Message, others: dict[Address, Message]) -> bool:
        pinned, domain = self._settings.domain, status.get("domain")
        if "appliedIndex" not in status or pinned and domain != pinned:
            return False
        return self._succeeds_own(status) or all(
            others.get(address, {}).get("incarnation") == status.get("incarnation")
            for address in self._settings.addresses
        )
