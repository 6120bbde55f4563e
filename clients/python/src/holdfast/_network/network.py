"""The transport that reaches a real service."""

import contextlib
import functools
from collections.abc import Callable, Iterable

from .._config.addresses import Address
from .._config.credentials import Contents, Rotation
from .._config.settings import Settings
from .._rpc.http import Connection
from .._rpc.replies import Message
from .._rpc.transport import Channel
from .._runtime.worker import Worker
from .caller import NetworkCaller
from .directory import Directory, Identity
from .frames import FrameChannel
from .pool import Pool
from .unary import UnaryChannel


class Network:
    """What the connections of one client in one process have in common."""

    def __init__(self, settings: Settings, contents: Contents, worker: Worker) -> None:
        self.settings = settings
        self.worker = worker
        self.rotation = Rotation(settings.files, contents)
        self.directory = Directory(settings)
        self.pool = Pool(settings.ttl)
        self.identity = Identity(settings)
        self.in_session = False
        self.next_upgrade = 0.0  # until then, sessions use unary calls
        self.next_forward = 0.0  # until then, no follower is asked to forward frames

    def caller(self) -> NetworkCaller:
        """Return a caller that shares no connection."""
        return NetworkCaller(self)

    def channel(
        self, session: Message | None, on_reconnect: Callable[[], None]
    ) -> Channel:
        """Return a channel for a session's ID and secret, or for calls without one."""
        unary = UnaryChannel(self, session)
        if session is None:
            return unary
        return FrameChannel(self, session, unary, on_reconnect)

    def disconnect(self) -> None:
        """End the connections that are kept for later callers and channels."""
        self.pool.clear()

    def leave(self, connection: Connection) -> None:
        """Move on from a server that has failed, and keep a connection that works."""
        endpoint, works = connection.endpoint, connection.is_reusable()
        self.directory.failed(endpoint)
        self.pool.put(connection)
        if works and not self.directory.is_member(endpoint.address):
            self.pool.replace(endpoint)  # a load balancer may choose a better member

    def learn_members(self, addresses: Iterable[str]) -> None:
        """Record the members' addresses, and resolve their names while DNS works."""
        self.directory.set_members(addresses)
        for address in self.directory.addresses():
            known = self.directory.endpoints(address)
            if not known and address not in self.directory.resolving:
                self.worker.start_helper(functools.partial(self._resolve, address))

    def _resolve(self, address: Address) -> None:
        with contextlib.suppress(OSError):
            self.directory.resolve(address)
