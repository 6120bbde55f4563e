"""One HTTP/1.1 connection, with or without TLS."""

import contextlib
import socket
import ssl
from typing import NamedTuple

import h11

from .._config.addresses import Address
from .._runtime.native import Socket
from .._runtime.time import now

_MAX_RESPONSE_BYTES = 8 << 20
READ_BYTES = 1 << 16

Headers = list[tuple[str, str]]


class NotHttp(OSError):
    """The peer answered in another protocol."""


class Endpoint(NamedTuple):
    """One of the IP addresses of a server."""

    address: Address
    ip: str


class Response(NamedTuple):
    """A complete response. Header names are in lower case."""

    status: int
    headers: dict[bytes, bytes]
    body: bytes


class Connection:
    """Carries one blocking request at a time. Any thread may abort it.

    TLS runs on memory buffers, because gevent replaces the sockets of `ssl`.
    """

    def __init__(self, endpoint: Endpoint, context: ssl.SSLContext | None) -> None:
        self.endpoint = endpoint
        self.context = context
        self.connected = False  # whether the server has accepted it
        self.checked_at = now()  # when its latest status was requested
        self.knows_leader = False  # according to that status
        family = socket.AF_INET6 if ":" in endpoint.ip else socket.AF_INET
        self.socket = Socket(family, socket.SOCK_STREAM)
        self._aborted = False
        self._parser = h11.Connection(h11.CLIENT)
        self._tls: ssl.SSLObject | None = None
        self._tls_in, self._tls_out = ssl.MemoryBIO(), ssl.MemoryBIO()

    def connect(self, deadline: float) -> None:
        """Connect, and complete the TLS handshake."""
        self._limit(deadline)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.connect((self.endpoint.ip, self.endpoint.address.port))
        self.connected = True
        if self.context is None:
            return
        self._tls = self.context.wrap_bio(
            self._tls_in, self._tls_out, server_hostname=self.endpoint.address.host
        )
        while True:
            try:
                return self._tls.do_handshake()  # the next write sends the rest
            except ssl.SSLWantReadError:
                self._limit(deadline)
                self.socket.sendall(self._tls_out.read())
                self._tls_in.write(self._receive_raw())

    def abort(self) -> None:
        """End the connection, and with it any request that is in progress."""
        self._aborted = True
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)

    def is_reusable(self) -> bool:
        """Report whether the connection is idle, and not known to be closed."""
        if self._aborted or not self.connected:
            return False
        if self._parser.our_state is not h11.IDLE:
            return False
        self.socket.setblocking(False)
        try:
            self.socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def request(
        self, path: str, headers: Headers, body: bytes | None, deadline: float
    ) -> Response:
        """POST a JSON body, or else GET. Raise `OSError` without a full response.

        After the status 101, the body has the first bytes of the new protocol.
        """
        headers = [("Host", str(self.endpoint.address)), *headers]
        if body is not None:
            headers.append(("Content-Type", "application/json"))
            headers.append(("Content-Length", str(len(body))))
        method = "GET" if body is None else "POST"
        head = h11.Request(method=method, target=path, headers=headers)
        data = (self._parser.send(head) or b"") + (body or b"")
        if body:
            self._parser.send(h11.Data(data=body))
        self._parser.send(h11.EndOfMessage())
        self._limit(deadline)
        self.socket.sendall(self.encrypt(data))
        return self._read_response(deadline)

    def encrypt(self, data: bytes) -> bytes:
        """Return the bytes to write to the socket in order to send `data`."""
        if self._tls is None:
            return data
        self._tls.write(data)
        return self._tls_out.read()

    def receive(self) -> bytes:
        """Read the socket once. The result is empty if a TLS record is incomplete."""
        return self.decrypt(self._receive_raw())

    def decrypt(self, data: bytes) -> bytes:
        """Return what the peer has sent, given the next bytes from the socket."""
        if self._tls is None:
            return data
        self._tls_in.write(data)
        parts = []
        with contextlib.suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            while part := self._tls.read(READ_BYTES):
                parts.append(part)
        return b"".join(parts)

    def _receive_raw(self) -> bytes:
        if data := self.socket.recv(READ_BYTES):
            return data
        raise ConnectionAbortedError("the server closed the connection")

    def _limit(self, deadline: float) -> None:
        if self._aborted:
            raise ConnectionError("the call was aborted")
        # After a pause of this process, an answer that has arrived still counts.
        self.socket.settimeout(max(deadline - now(), 0.001))

    def _read_response(self, deadline: float) -> Response:
        parser, status, headers, body = self._parser, 0, {}, bytearray()
        while True:
            try:
                event = parser.next_event()
            except h11.RemoteProtocolError as error:
                if status:
                    problem = f"the response is incomplete: {error}"
                    raise ConnectionError(problem) from None
                raise NotHttp("the answer is not HTTP") from None
            if event is h11.NEED_DATA:
                self._feed(deadline, has_head=status != 0)
            elif isinstance(event, h11.InformationalResponse):
                if event.status_code == 101:
                    return Response(101, dict(event.headers), parser.trailing_data[0])
            elif isinstance(event, h11.Response):
                status, headers = event.status_code, dict(event.headers)
            elif isinstance(event, h11.Data):
                body += event.data
                if len(body) > _MAX_RESPONSE_BYTES:
                    raise NotHttp("the response is too large")
            else:
                if parser.their_state is h11.DONE and not parser.trailing_data[0]:
                    parser.start_next_cycle()
                return Response(status, headers, bytes(body))

    def _feed(self, deadline: float, has_head: bool) -> None:
        self._limit(deadline)
        try:
            if data := self.receive():
                self._parser.receive_data(data)
        except ConnectionAbortedError:
            if not has_head:
                raise
            self._parser.receive_data(b"")  # ends a body that has no length
