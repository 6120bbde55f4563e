"""Finds a server of the client's service, and connects to it."""

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._config.addresses import Address
from .._config.credentials import Credentials
from .._rpc.http import Connection, Endpoint
from .._rpc.replies import Message, Misconfigured, Retry, decode, network_failure
from .._runtime.native import SimpleQueue, take
from .._runtime.time import now
from ..errors import Denied, HoldfastError
from .directory import is_numeric

if TYPE_CHECKING:
    from .network import Network

DIAL_SECONDS = 5.0
# An attempt outlives its search, so that a slow handshake is not made in vain.
_ATTEMPT_SECONDS = 10.0
# The head start of each attempt. Earlier attempts go on, so a slow server can
# still win, and a silent one costs no more than this.
_TURN_SECONDS = 0.2
_TLS_TURN_SECONDS = 0.5
# How long silent servers may delay the report that all others have failed.
_STRAGGLER_SECONDS = 2.0
_MIN_CLUSTER_VERSION = 10
STATUS_PATH = "/holdfast.v1.LockService/GetStatus"


class Dial:
    """One search. Lookups and attempts run on helper threads and report to `run`."""

    def __init__(
        self,
        network: "Network",
        credentials: Credentials,
        targets: list[Address] | list[Endpoint],
    ) -> None:
        self._network = network
        self._directory = network.directory
        self._pool = network.pool
        self._credentials = credentials
        self._targets = targets
        self._events: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._untried: list[Endpoint] = []
        self._seen: set[Endpoint] = set()
        # The endpoints that have had their turn and have not answered, and whether
        # the pool has allowed an attempt.
        self._awaited: dict[Endpoint, bool] = {}
        self._results: SimpleQueue[tuple[Connection, Message | Retry]] = SimpleQueue()
        self._finished = False
        self._lookups = 0
        self._next_turn = 0.0
        self._deadline = 0.0
        self._failures: dict[Address, Retry] = {}
        self._winner: Connection | None = None
        self._aborted = False
        self.foreign: dict[Address, Message] = {}  # statuses of other services

    def run(self, timeout: float) -> Connection:
        """Return a connection to the first server that answers, or raise `Retry`."""
        self._deadline = now() + timeout
        self._pool.watchers.add(self._wake)
        try:
            for target in self._targets:
                if isinstance(target, Endpoint):
                    self._add([target])
                else:
                    self._add(self._directory.endpoints(target))
                    self._start_lookup(target)
            while not self._winner and not self._aborted and now() < self._deadline:
                if not (self._untried or self._awaited or self._lookups):
                    break
                self._step()
        finally:
            self._pool.watchers.discard(self._wake)
            self._finished = True
            self._keep_results()
            if not self._aborted:
                for endpoint in self._awaited:
                    self._directory.passed(endpoint)
        if self._winner is None:
            raise self._failure()
        return self._winner

    def abort(self) -> None:
        """End the search from another thread."""
        self._aborted = True
        self._wake()

    def _wake(self) -> None:
        self._events.put(lambda: None)

    def _step(self) -> None:
        """Handle a result, or else start the attempts that are due and wait."""
        if result := take(self._results, 0):
            return self._attempted(*result)
        if self._untried and now() >= self._next_turn:
            self._awaited[self._untried.pop(0)] = False
            self._next_turn = now() + self._turn_seconds()
        for endpoint in list(self._awaited):
            self._start_attempt(endpoint)
        wake_at = self._next_turn if self._untried else now() + _TURN_SECONDS
        if event := take(self._events, min(wake_at, self._deadline) - now()):
            event()

    def _turn_seconds(self) -> float:
        """Return a head start. With TLS it grows with each server that is slow."""
        if not self._credentials.context:
            return _TURN_SECONDS
        turn = _TLS_TURN_SECONDS * len(self._awaited)
        return max(min(turn, 1.0, self._network.settings.ttl / 10), _TURN_SECONDS)

    def _keep_results(self) -> None:
        while result := take(self._results, 0):
            self._pool.put(result[0])

    def _add(self, endpoints: list[Endpoint]) -> None:
        self._untried += [e for e in endpoints if e not in self._seen]
        self._seen.update(endpoints)
        rank, has_idle = self._directory.rank, self._pool.has_idle
        self._untried.sort(key=lambda endpoint: rank(endpoint, has_idle(endpoint)))

    def _start_lookup(self, address: Address) -> None:
        """Refresh a name, so that it is also known if DNS fails later."""
        known = self._directory.endpoints(address)
        if is_numeric(address) or known and address in self._directory.resolving:
            return

        def look_up() -> None:
            result: list[Endpoint] | OSError
            try:
                result = self._directory.resolve(address)
            except OSError as error:
                result = error
            self._events.put(functools.partial(self._looked_up, address, result))

        self._lookups += 1
        self._network.worker.start_helper(look_up)

    def _looked_up(self, address: Address, result: list[Endpoint] | OSError) -> None:
        self._lookups -= 1
        if not isinstance(result, OSError):
            self._add(result)
        elif not self._directory.endpoints(address):
            self._failures[address] = network_failure(address, result)

    def _start_attempt(self, endpoint: Endpoint) -> None:
        context = self._credentials.context
        try:
            connection = self._pool.take(endpoint, context, self._awaited[endpoint])
        except OSError as error:
            self._failures[endpoint.address] = network_failure(endpoint.address, error)
            self._next_turn = 0.0
            del self._awaited[endpoint]
            return
        if connection is None:
            return
        self._awaited[endpoint] = True
        try:
            self._network.worker.start_helper(lambda: self._attempt(connection))
        except RuntimeError:
            self._pool.put(connection)
            raise

    def _attempt(self, connection: Connection) -> None:
        incarnation = self._network.identity.incarnation
        result = _ask_status(connection, self._credentials, incarnation)
        self._results.put((connection, result))
        self._wake()
        if self._finished:
            self._keep_results()

    def _attempted(self, connection: Connection, result: Message | Retry) -> None:
        self._awaited.pop(connection.endpoint, None)
        address = connection.endpoint.address
        if not isinstance(result, Retry):
            try:
                self._network.identity.check(address, result)
                self._pool.claim(connection)
                self._winner = connection
                return
            except Retry as error:
                if "appliedIndex" in result:  # it is not a member that is starting
                    connection.abort()
                self.foreign[address], result = result, error
        self._network.leave(connection)
        self._failures[address] = result
        self._next_turn = 0.0
        if self._network.in_session and not self._untried:
            # A server that refused may be back before a silent one times out.
            self._deadline = min(self._deadline, now() + _STRAGGLER_SECONDS)

    def _failure(self) -> Retry:
        addresses = [t.address if isinstance(t, Endpoint) else t for t in self._targets]
        failures = [
            self._failures.get(address) or Retry(f"{address} did not answer in time")
            for address in addresses
        ]
        causes = "; ".join(map(str, failures))
        lasting = [error for error in failures if isinstance(error, Misconfigured)]
        if len(lasting) < len(failures):
            return Retry(causes)
        error = Misconfigured(causes)
        error.denied = any(failure.denied for failure in lasting)
        return error


def _ask_status(
    connection: Connection, credentials: Credentials, own_incarnation: str
) -> Message | Retry:
    """Connect and call GetStatus, which needs neither a disk nor a quorum."""
    address = connection.endpoint.address
    connection.checked_at, deadline = now(), now() + _ATTEMPT_SECONDS
    try:
        if not connection.connected:
            connection.connect(deadline)
        headers = credentials.headers()
        response = connection.request(STATUS_PATH, headers, b"{}", deadline)
        status = decode(address, response)
    except OSError as error:
        connection.abort()
        return network_failure(address, error)
    except Retry as error:
        return error
    except HoldfastError as error:
        refusal = Misconfigured(f"{address}: {error}")
        refusal.denied = isinstance(error, Denied)
        return refusal
    if "version" not in status:
        return Misconfigured(f"{address} is not a Holdfast server")
    # The client's own service has passed this check, and its version never falls.
    is_new = "appliedIndex" in status and status.get("incarnation") != own_incarnation
    if is_new and int(status.get("clusterVersion", 0)) < _MIN_CLUSTER_VERSION:
        # This is no Misconfigured, because every cluster is founded at version 1.
        return Retry(
            f"{address} is below cluster version {_MIN_CLUSTER_VERSION}: "
            "upgrade the servers first, or start all members of a new cluster"
        )
    connection.knows_leader = "leaderId" in status
    return status
