"""Makes single attempts of calls, and moves on to the next server after a failure."""

import asyncio
import json

from . import _http
from ._addresses import Address
from ._credentials import Credentials, Rotation
from ._replies import Message, Misconfigured, Retry, decode, network_failure
from ._settings import Settings
from .errors import Denied

_MAX_CALLS = 32  # concurrent calls, apart from waits and keepalives
_MAX_CONNECT_SECONDS = 5.0

_encode = json.JSONEncoder(separators=(",", ":")).encode


class Transport:
    """A client's connections. It is used on the private loop only."""

    def __init__(self, settings: Settings, rotation: Rotation) -> None:
        self._settings = settings
        self._rotation = rotation
        self._moves = 0
        self._idle: list[_http.Connection] = []
        self._reserved: list[_http.Connection] = []
        self._calls = asyncio.Semaphore(_MAX_CALLS)

    @property
    def address(self) -> Address:
        """The server that gets the next call."""
        addresses = self._settings.addresses
        return addresses[self._moves % len(addresses)]

    async def call(self, method: str, message: Message) -> Message:
        """Make a call that the server answers at once."""
        async with self._calls:
            return await self._call(
                method, message, self._idle, self._settings.interval
            )

    async def wait(self, method: str, message: Message) -> Message:
        """Make a call without a timeout."""
        return await self._call(method, message, self._idle, None)

    async def renew(self, method: str, message: Message, timeout: float) -> Message:
        """Make a call on the connection that is reserved for the lease."""
        return await self._call(method, message, self._reserved, timeout)

    def close_idle(self) -> None:
        """Close the pooled connections, before their loop stops."""
        for pool in (self._idle, self._reserved):
            while pool:
                pool.pop().close()
        self._calls = asyncio.Semaphore(_MAX_CALLS)  # it binds to one loop

    async def _call(
        self,
        method: str,
        message: Message,
        pool: list[_http.Connection],
        timeout: float | None,
    ) -> Message:
        service = "PeriodService" if method == "RefundPeriod" else "LockService"
        path, body = f"/holdfast.v1.{service}/{method}", _encode(message).encode()
        moves, address = self._moves, self.address

        async def attempt(credentials: Credentials) -> Message:
            try:
                async with asyncio.timeout(timeout):
                    response = await self._post(pool, address, credentials, path, body)
                reply = decode(address, response)
            except OSError as error:
                self._rotation.failed(credentials)
                raise network_failure(address, error) from error
            except (Denied, Misconfigured):
                self._rotation.failed(credentials)
                raise
            self._rotation.succeeded(credentials)
            return reply

        credentials = self._rotation.preferred()
        try:
            try:
                return await attempt(credentials)
            except (Denied, Misconfigured):
                other = self._rotation.alternative(credentials)
                if other is None:
                    raise
            return await attempt(other)
        except Retry:
            if self._moves == moves:  # concurrent failures move on only once
                self._moves += 1
            raise

    async def _post(
        self,
        pool: list[_http.Connection],
        address: Address,
        credentials: Credentials,
        path: str,
        body: bytes,
    ) -> _http.Response:
        connection = await self._connection(pool, address, credentials)
        try:
            return await connection.post(path, credentials.contents.token, body)
        finally:
            if connection.reusable and len(pool) < _MAX_CALLS:
                pool.append(connection)
            else:
                connection.close()

    async def _connection(
        self, pool: list[_http.Connection], address: Address, credentials: Credentials
    ) -> _http.Connection:
        # After a failure, older connections may lead to the same frozen server.
        route = (address, credentials.context, self._moves)
        while pool:
            connection = pool.pop()
            if connection.reusable and connection.route == route:
                return connection
            connection.close()
        rounds = self._moves // len(self._settings.addresses)
        async with asyncio.timeout(min(self._settings.interval, _MAX_CONNECT_SECONDS)):
            connection = await _http.connect(address, credentials.context, rounds)
        connection.route = route
        return connection
