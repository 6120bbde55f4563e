"""One persistent HTTP/1.1 connection."""

import asyncio
import contextlib
import functools
import ipaddress
import re
import socket
import ssl
import threading
from typing import NamedTuple, cast

import h11

from ._addresses import Address

_MAX_RESPONSE_BYTES = 8 << 20
_FRAMING_HEADERS = {b"connection", b"transfer-encoding"}
_PLAIN_HEAD = re.compile(rb"HTTP/1\.1 200 OK\r\n((?:[A-Za-z-]+: [ -~]*\r\n)*)\r\n")


class NotHttp(OSError):
    """The peer answered in another protocol."""


class Response(NamedTuple):
    """A complete response. Header names are in lower case."""

    status: int
    headers: dict[bytes, bytes]
    body: bytes


class Connection(asyncio.Protocol):
    """Carries one request at a time."""

    _transport: asyncio.Transport

    def __init__(self, address: Address) -> None:
        self.route: object = None  # tells the pool which calls may reuse it
        self._host = str(address)
        self._idle = True
        self._parser: h11.Connection | None = None  # of the current response
        self._response: asyncio.Future[Response] | None = None
        self._head: h11.Response | None = None
        self._body = bytearray()
        self._error: OSError | None = None

    @property
    def reusable(self) -> bool:
        """Whether the connection is open and has no request in progress."""
        return self._error is None and self._idle

    async def post(self, path: str, token: str, body: bytes) -> Response:
        """Send a JSON body. Raise `OSError` if no complete response arrives."""
        if self._error:
            raise self._error
        self._idle, self._parser = False, None
        self._response = asyncio.get_running_loop().create_future()
        self._transport.write(_request_head(self._host, path, token, len(body)) + body)
        return await self._response

    def close(self) -> None:
        """Close without sending anything more."""
        self._fail(ConnectionError("the connection was closed"))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # has TCP_NODELAY

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None and self._head:
            self.data_received(b"")  # ends a body that has no length
        closed = ConnectionError("the server closed the connection")
        self._fail(exc if isinstance(exc, OSError) else closed)

    def data_received(self, data: bytes) -> None:
        if self._response is None or self._response.done():
            self.close()
            return
        if self._parser is None:
            if plain := _plain_response(data):
                self._idle = True
                self._response.set_result(plain)
                return
            self._parser = _response_parser()
        self._parser.receive_data(data)
        try:
            self._parse(self._parser, self._response)
        except h11.RemoteProtocolError as error:
            if self._head:
                self._fail(ConnectionError(f"the response is incomplete: {error}"))
            else:
                self._fail(NotHttp("the answer is not HTTP"))

    def _parse(
        self, parser: h11.Connection, response: asyncio.Future[Response]
    ) -> None:
        while (event := parser.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Response):
                self._head = event
            elif isinstance(event, h11.Data):
                self._body += event.data
                if len(self._body) > _MAX_RESPONSE_BYTES:
                    self._fail(NotHttp("the response is too large"))
                    return
            elif isinstance(event, h11.EndOfMessage) and self._head:
                head, body = self._head, bytes(self._body)
                self._head, self._body = None, bytearray()
                surplus, _ = parser.trailing_data
                self._idle = parser.their_state is h11.DONE and not surplus
                headers = dict(head.headers)
                response.set_result(Response(head.status_code, headers, body))
                return
            elif not isinstance(event, h11.InformationalResponse):
                return

    def _fail(self, error: OSError) -> None:
        if self._error is None:
            self._error = error
            self._transport.abort()
        if self._response and not self._response.done():
            self._response.set_exception(self._error)


@functools.lru_cache(maxsize=256)
def _request_head(host: str, path: str, token: str, length: int) -> bytes:
    """Encode a request's head. A client sends the same few again and again."""
    headers = [
        ("Host", host),
        ("Content-Type", "application/json"),
        ("Content-Length", str(length)),
    ]
    if token:
        headers.append(("Authorization", f"Bearer {token}"))
    request = h11.Request(method="POST", target=path, headers=headers)
    return h11.Connection(h11.CLIENT).send(request) or b""


def _plain_response(data: bytes) -> Response | None:
    """Decode the server's usual answer: a success that arrives in one piece.

    Anything else is left to h11, whose state machine would otherwise take a
    third of the client's CPU time.
    """
    if not (match := _PLAIN_HEAD.match(data)):
        return None
    fields = [line.split(b": ", 1) for line in match[1].splitlines()]
    headers = {name.lower(): value for name, value in fields}
    body = data.removeprefix(match[0])
    if len(headers) < len(fields) or headers.keys() & _FRAMING_HEADERS:
        return None
    if headers.get(b"content-length") != b"%d" % len(body):
        return None
    return Response(200, headers, body)


def _response_parser() -> h11.Connection:
    """Return a parser that expects the response to a POST request."""
    parser = h11.Connection(h11.CLIENT)
    parser.send(h11.Request(method="POST", target="/", headers=[("Host", "server")]))
    parser.send(h11.EndOfMessage())
    return parser


async def connect(
    address: Address, context: ssl.SSLContext | None, skip: int
) -> Connection:
    """Connect to one of the host's IP addresses, starting after `skip` of them."""
    ips = await _resolve(address.host)
    start = skip % len(ips)
    *others, last = ips[start:] + ips[:start]

    async def to(ip: str) -> Connection:
        _, connection = await asyncio.get_running_loop().create_connection(
            lambda: Connection(address),
            ip,
            address.port,
            ssl=context,
            server_hostname=address.host if context else None,
        )
        return connection

    for ip in others:
        try:
            return await to(ip)
        except ssl.SSLError:
            raise
        except OSError:
            continue
    return await to(last)


async def _resolve(host: str) -> list[str]:
    """Look a host up on a thread of its own.

    The loop's executor refuses work once the main thread has ended, although
    other threads may still hold locks.
    """
    with contextlib.suppress(ValueError):
        return [str(ipaddress.ip_address(host))]
    loop = asyncio.get_running_loop()
    results: asyncio.Queue[list[str] | OSError] = asyncio.Queue()

    def look_up() -> None:
        result: list[str] | OSError
        try:
            found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
            result = sorted({str(entry[4][0]) for entry in found})
        except OSError as error:
            result = error
        with contextlib.suppress(RuntimeError):  # the loop has stopped
            loop.call_soon_threadsafe(results.put_nowait, result)

    threading.Thread(target=look_up, name="holdfast-resolver", daemon=True).start()
    result = await results.get()
    if isinstance(result, OSError):
        raise result
    return result
