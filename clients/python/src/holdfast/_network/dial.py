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
# The head start of each attempt. Earlier attempts go on, so a slow server can
# still win, and a silent one costs no more than this.
_TURN_SECONDS = 0.2
# How long silent servers may delay the report that all others have failed.
_STRAGGLER_SECONDS = 2.0
_STATUS_PATH = "/holdfast.v1.LockService/GetStatus"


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
        self._credentials = credentials
        self._targets = targets
        self._events: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._untried: list[Endpoint] = []
        self._seen: set[Endpoint] = set()
        self._attempts: set[Connection] = set()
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
        try:
            for target in self._targets:
                if isinstance(target, Endpoint):
                    self._add([target])
                else:
                    self._add(self._directory.endpoints(target))
                    self._start_lookup(target)
            while not self._winner and not self._aborted and now() < self._deadline:
                if self._untried and now() >= self._next_turn:
                    self._start_attempt()
                    continue
                if not (self._untried or self._attempts or self._lookups):
                    break
                wake_at = self._next_turn if self._untried else self._deadline
                if event := take(self._events, min(wake_at, self._deadline) - now()):
                    event()
        finally:
            for connection in self._attempts:
                connection.abort()
                if not self._aborted:
                    self._directory.failed(connection.endpoint)
        if self._winner is None:
            raise self._failure()
        return self._winner

    def abort(self) -> None:
        """End the search from another thread."""
        self._aborted = True
        self._events.put(lambda: None)

    def _add(self, endpoints: list[Endpoint]) -> None:
        self._untried += [e for e in endpoints if e not in self._seen]
        self._seen.update(endpoints)
        self._untried.sort(key=self._directory.rank)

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

    def _start_attempt(self) -> None:
        endpoint = self._untried.pop(0)
        try:
            connection = Connection(endpoint, self._credentials.context)
        except OSError as error:
            self._failures[endpoint.address] = network_failure(endpoint.address, error)
            return

        def attempt() -> None:
            result = _ask_status(connection, self._credentials, self._deadline)
            self._events.put(functools.partial(self._attempted, connection, result))

        self._attempts.add(connection)
        self._next_turn = now() + _TURN_SECONDS
        self._network.worker.start_helper(attempt)

    def _attempted(self, connection: Connection, result: Message | Retry) -> None:
        self._attempts.discard(connection)
        address = connection.endpoint.address
        if not isinstance(result, Retry):
            try:
                self._network.identity.check(address, result)
                self._winner = connection
                return
            except Retry as error:
                self.foreign[address], result = result, error
        connection.abort()
        self._directory.failed(connection.endpoint)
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
    connection: Connection, credentials: Credentials, deadline: float
) -> Message | Retry:
    """Connect and call GetStatus, which needs neither a disk nor a quorum."""
    address = connection.endpoint.address
    try:
        connection.connect(deadline)
        headers = credentials.headers()
        response = connection.request(_STATUS_PATH, headers, b"{}", deadline)
        status = decode(address, response)
    except OSError as error:
        return network_failure(address, error)
    except Retry as error:
        return error
    except HoldfastError as error:
        refusal = Misconfigured(f"{address}: {error}")
        refusal.denied = isinstance(error, Denied)
        return refusal
    if "version" not in status:
        return Misconfigured(f"{address} is not a Holdfast server")
    return status
