"""The connection that carries frames, and their encoding."""

import json
import socket
import ssl
from collections.abc import Callable

from .._rpc.replies import Message, Retry, network_failure
from .._runtime.native import is_from_system_call
from .._runtime.time import now
from .caller import Upgraded

FRAME_NAMES = {
    "Acquire": "acquire",
    "ConfirmRun": "confirmRun",
    "Release": "release",
    "Cancel": "cancel",
    "EndSession": "end",
}
_MAX_LINE_BYTES = 8 << 20
# A stalled caller may write after the connection was shut down, in a program that
# does not ignore SIGPIPE.
_SEND_FLAGS = int(getattr(socket, "MSG_NOSIGNAL", 0))

decode_frame = json.JSONDecoder().raw_decode


def encode_frame(key: int, method: str, session: str, fields: str) -> str:
    """Return the line for a call, in the form that the server parses fastest."""
    body = f"{session},{fields}" if fields else session
    return f'{{"id":"{key}","{FRAME_NAMES[method]}":{{{body}}}}}\n'


class FrameStream:
    """An upgraded connection, which exchanges lines of JSON without blocking."""

    def __init__(
        self,
        upgraded: Upgraded,
        on_frame: Callable[[Message], None],
        on_failure: Callable[[Retry], None],
    ) -> None:
        self.connection, self.credentials, self._partial_line = upgraded
        self.endpoint = self.connection.endpoint
        self.socket = self.connection.socket
        self.socket.setblocking(False)
        self.lines: list[str] = []  # to be sent
        self.heard_at = now()
        self.is_mute = True
        self._unsent = b""
        self._on_frame = on_frame
        self._on_failure = on_failure
        self._closed = False

    @property
    def allows_slots(self) -> bool:
        """Whether another thread may write now. TLS has state that it would share."""
        return self.connection.context is None and not (self.lines or self._unsent)

    @property
    def is_between_frames(self) -> bool:
        """Whether nothing is left to write, and no frame is partly read."""
        return not (self.lines or self._unsent or self._partial_line)

    def abort(self) -> None:
        """Break the connection from any thread. The worker then sees it fail."""
        self.connection.abort()

    def flush(self) -> bool:
        """Write the lines. Return whether some have to wait."""
        try:
            if self.lines:
                self._unsent += self.connection.encrypt("".join(self.lines).encode())
                self.lines.clear()
            if self._unsent:
                sent = self.socket.send(self._unsent)
                self._unsent = self._unsent[sent:]
        except BlockingIOError:
            pass
        except OSError as error:
            self._fail(network_failure(self.endpoint.address, error))
        return bool(self._unsent)

    def read(self) -> None:
        """Handle the frames that have arrived."""
        try:
            data = self.connection.receive()
        except BlockingIOError:
            return
        except OSError as error:
            return self._fail(network_failure(self.endpoint.address, error))
        self.handle(data)

    def handle(self, data: bytes) -> None:
        """Handle the next bytes from the server."""
        self.heard_at = now()
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        try:
            frames = [decode_frame(line.decode())[0] for line in lines if line]
        except ValueError:
            frames = [None]
        for frame in frames:
            if not isinstance(frame, dict):
                self._fail(Retry(f"{self.endpoint.address} sent a malformed frame"))
            if self._closed:
                return
            self.is_mute = False
            self._on_frame(frame)
        if len(self._partial_line) > _MAX_LINE_BYTES:
            self._fail(Retry(f"{self.endpoint.address} sent an oversized frame"))

    def close(self) -> None:
        """End the connection."""
        self._closed = True
        self.abort()

    def _fail(self, error: Retry) -> None:
        if not self._closed:
            self._on_failure(error)


class FrameSlot:
    """A frame ID on one connection."""

    def __init__(self, stream: FrameStream, key: int, session: str) -> None:
        self.stream = stream
        self.key = key
        self._session = session

    def write(self, method: str, fields: str) -> None:
        """Send a frame in one piece, or else break the connection."""
        line = encode_frame(self.key, method, self._session, fields).encode()
        try:
            line = self.stream.connection.encrypt(line)
            sent = self.stream.socket.send(line, _SEND_FLAGS)
        except OSError as error:
            if not (is_from_system_call(error) or isinstance(error, ssl.SSLError)):
                raise
            sent = 0
        if sent < len(line):
            self.spoil()

    def spoil(self) -> None:
        """Break the connection, so that every open call is sent again."""
        self.stream.abort()
