"""A stream that a caller's thread reads and writes in place of the worker."""

import json
import ssl
from collections.abc import Callable, Iterator

from .._rpc.http import READ_BYTES
from .._rpc.replies import Message
from .._runtime.native import is_from_system_call, read_waiter
from .._runtime.time import now
from .._runtime.worker import Worker
from .frame_stream import FRAME_NAMES, FrameSlot, FrameStream, decode_frame

# How long a caller waits for its response. Beside a slower call, waking the worker
# costs little.
_RESPONSE_SECONDS = 0.01
# The worker tries this often to get the stream back, and then replaces it. It counts
# tries and not time, so that a pause of the whole process costs no connection.
_RECALL_TRIES = 20
_RECALL_SECONDS = 0.005


class LentStream:
    """The worker ignores the stream from now until it is taken back."""

    def __init__(
        self,
        worker: Worker,
        stream: FrameStream,
        ids: Iterator[int],
        session: str,
        reconnect: Callable[[], None],
    ) -> None:
        self.worker = worker
        self.stream = stream
        self.wait_for_input = read_waiter(stream.socket)
        self._ids = ids
        self._session = session
        self._reconnect = reconnect
        worker.streams.remove(stream)
        worker.lent_streams.append(stream)

    def exchange(self) -> "FrameExchange":
        """Prepare a call, on any thread."""
        return FrameExchange(self, next(self._ids), self._session)

    def take_back(self, received: bytes = b"") -> None:
        """Serve the stream again, starting with what a caller has read from it."""
        if self.stream not in self.worker.lent_streams:
            return  # the channel has left it
        self.worker.lent_streams.remove(self.stream)
        self.worker.streams.append(self.stream)
        if received:
            self.stream.handle(received)
        else:
            self.stream.read()  # it may be lent again before the worker has polled it

    def replace(self) -> None:
        """Give up a stream whose state is unknown. The channel resends its calls."""
        if self.stream in self.worker.lent_streams:
            self._reconnect()


class FrameExchange(FrameSlot):
    """One call on a lent stream."""

    def __init__(self, lent: LentStream, key: int, session: str) -> None:
        super().__init__(lent.stream, key, session)
        self._lent = lent
        self._frame_name = ""
        self._is_recalled = False
        # Between its uses of the stream, the caller leaves here what it has read.
        # Whichever thread removes that entry has the stream, with its TLS state.
        self._handover: dict[str, bytes] = {}

    def write(self, method: str, fields: str) -> None:
        """Send the frame, or else break the connection."""
        super().write(method, fields)
        self._frame_name = FRAME_NAMES[method]
        self._handover["received"] = b""

    def read(self) -> Message | None:
        """Return the response, if it is a success that arrives soon and alone."""
        start = b'{"id":"%d",' % self.key
        if not self._lent.wait_for_input(1000 * _RESPONSE_SECONDS):
            return None
        if self._handover.pop("received", None) is None:
            return None
        received = self._receive()
        self._handover["received"] = received
        if not received.startswith(start):
            return None
        try:
            text = received.decode()
            frame, end = decode_frame(text)
        except (UnicodeDecodeError, json.JSONDecodeError):
            return None
        if text[end:] != "\n" or "error" in frame:
            return None
        self.stream.heard_at = now()
        reply = frame.get(self._frame_name)
        return reply if isinstance(reply, dict) else None

    def recall(self) -> None:
        """Have the worker get the stream back soon, whatever the caller does."""
        self._is_recalled = True
        # Not at once: if the worker read the response, the caller would sleep on.
        self._reclaim_later(_RECALL_TRIES)

    def give_back(self) -> None:
        """Handle the caller's message that it has stopped using the stream."""
        self._reclaim(0)

    def _receive(self) -> bytes:
        """Read once. The worker finds any failure when it reads the stream itself."""
        try:
            return self.stream.connection.decrypt(self.stream.socket.recv(READ_BYTES))
        except OSError as error:
            if not (is_from_system_call(error) or isinstance(error, ssl.SSLError)):
                raise
            if not isinstance(error, BlockingIOError):
                self.spoil()
            return b""

    def _reclaim_later(self, tries: int) -> None:
        self._lent.worker.call_later(_RECALL_SECONDS, lambda: self._reclaim(tries - 1))

    def _reclaim(self, tries_left: int) -> None:
        if not self._is_recalled:
            return
        received = self._handover.pop("received", None)
        if received is None and tries_left:
            return self._reclaim_later(tries_left)
        self._is_recalled = False
        if received is None:
            self._lent.replace()
        else:
            self._lent.take_back(received)
