"""Carries a session's calls over one multiplexed connection."""

import base64
import functools
import itertools
import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._rpc.replies import Message, NoAnswer, Retry, SessionLost, error_of
from .._rpc.transport import Call, Channel, encode
from .._runtime.time import Backoff, now
from ..errors import Denied, HoldfastError
from .caller import NetworkCaller, Upgraded, UpgradeRefused
from .frame_stream import FRAME_NAMES, FrameSlot, FrameStream, encode_frame
from .lent_stream import LentStream

if TYPE_CHECKING:
    from .network import Network

# A connection with calls is probed when it has been quiet for this long, and
# left if the probe gets no answer. The second time doubles while that recurs.
_QUIET_SECONDS = 0.6
_PROBE_SECONDS = 0.8
# After this many connections without a frame, a proxy is taken to drop them.
_MAX_MUTE_CONNECTIONS = 4
_FALLBACK_SECONDS = 60.0


class FrameChannel:
    """Reconnects after any failure, and resends the open calls in their order.

    It leaves to `unary` the calls that have no frame, and all calls if the server
    or a proxy refuses the upgrade.
    """

    def __init__(
        self,
        network: "Network",
        session: Message,
        unary: Channel,
        on_reconnect: Callable[[], None],
    ) -> None:
        self._network = network
        self._worker = network.worker
        self._settings = network.settings
        self._session = session
        self._reference = f'"session":{{"id":"{session["id"]}"}}'
        self._instance = base64.b64encode(os.urandom(16)).decode()
        self._unary = unary
        self._on_reconnect = on_reconnect
        self._ids = itertools.count(1)
        self._calls: dict[int, Call] = {}  # by the ID of their frames
        self._due: dict[int, float] = {}  # when unanswered, unqueued calls were sent
        self._delegated: set[Call] = set()  # acquires that `unary` carries
        self._denied: set[int] = set()  # calls that were resent after a denial
        self._deferred: set[int] = set()  # calls that wait out a refusal
        self._deferred_locks: set[str] = set()  # of the acquires among them
        self._has_served = False  # whether the stream has answered a call
        self._stream: FrameStream | None = None
        self._dialer: NetworkCaller | None = None  # set until there is a stream
        self._attach_id = 0
        self._probed_at: float | None = None
        self._timeouts = 0
        self._mute_connections = 0
        self._pauses = Backoff(self._settings.max_backoff)

    def send(self, call: Call) -> None:
        """Start a call."""
        if call.is_unary or call.method not in FRAME_NAMES:
            return self._unary.send(call)
        slot = call.slot
        if isinstance(slot, FrameSlot) and slot.stream is self._stream:
            call.key = slot.key
            self._calls[call.key], self._due[call.key] = call, now()
            return
        if self._stream is None and self._uses_fallback():
            return self._delegate(call)
        call.key = next(self._ids)
        self._calls[call.key] = call
        if call.lock in self._deferred_locks:
            self._deferred.add(call.key)  # or it would overtake
        elif self._stream:
            self._write(self._stream, call)
        elif self._dialer is None:
            self._connect(0, "")

    def reserve(self) -> FrameSlot | None:
        """Return a slot for a later call, if the connection is idle."""
        stream = self._stream
        if stream is None or self._calls or not stream.allows_slots:
            return None
        if stream in self._worker.lent_streams:
            return None
        return FrameSlot(stream, next(self._ids), self._reference)

    def lend(self) -> LentStream | None:
        """Stop serving the connection and return it, if it is idle and healthy."""
        stream, worker = self._stream, self._worker
        if stream is None or stream in worker.lent_streams:
            return None
        if self._calls or not stream.is_between_frames:
            return None
        # Only a frame that the worker handles can end these states.
        if not self._has_served or self._timeouts or self._probed_at is not None:
            return None
        reconnect = functools.partial(self._reconnect, 0, "")
        return LentStream(worker, stream, self._ids, self._reference, reconnect)

    def forget(self, call: Call) -> None:
        """Stop resending a call."""
        if self._calls.get(call.key) is call:
            self._remove(call)
        else:
            self._delegated.discard(call)
            self._unary.forget(call)

    def forget_all(self) -> None:
        """Forget all calls."""
        for call in list(self._calls.values()):
            self._remove(call)
        self._delegated.clear()
        self._unary.forget_all()

    def tick(self) -> None:
        """Leave a server that is silent, and follow a change of credentials."""
        self._unary.tick()
        stream = self._stream
        if stream is None:
            return
        time = now()
        if stream.credentials is not self._network.rotation.accepted:
            self._reconnect(0, "")
        elif stream in self._worker.lent_streams:
            return  # a caller may be reading it, and the recall has its own limit
        elif self._is_overdue(time):
            stream.read()  # this process may have been paused
            if stream is self._stream and self._is_overdue(time):
                self._timeouts += 1
                self._fail(NoAnswer(f"{stream.endpoint.address} did not answer"))
        elif self._calls and time - stream.heard_at >= _QUIET_SECONDS:
            self._probe(stream)

    def close(self) -> None:
        """Forget all calls, and end the connections."""
        self._calls.clear()
        self._disconnect()
        self._unary.close()

    def _uses_fallback(self) -> bool:
        # A switch while acquires are under way would change their order.
        return bool(self._delegated) or now() < self._network.next_upgrade

    def _delegate(self, call: Call) -> None:
        if call.method == "Acquire":
            on_result = call.on_result

            def finish(result: Message | HoldfastError) -> None:
                self._delegated.discard(call)
                on_result(result)

            call.on_result = finish
            self._delegated.add(call)
        self._unary.send(call)

    def _write(self, stream: FrameStream, call: Call) -> None:
        line = encode_frame(call.key, call.method, self._reference, call.fields)
        stream.lines.append(line)
        self._due[call.key] = now()

    def _probe(self, stream: FrameStream) -> None:
        """Ask whether the server still leads. An error ends the connection."""
        if self._probed_at is None:
            self._probed_at = now()
            stream.lines.append(f'{{"id":"{next(self._ids)}","keepAlives":{{}}}}\n')

    def _defer(self, stream: FrameStream, call: Call, error: Retry) -> None:
        """Send a refused call again after a pause, on the same connection."""

        def resend() -> None:
            if stream is self._stream:
                for key in sorted(self._deferred & self._calls.keys()):
                    self._write(stream, self._calls[key])
                self._deferred.clear()
                self._deferred_locks.clear()

        if not self._deferred:
            self._probe(stream)
            self._worker.call_later(self._pauses.next_pause(), resend)
        self._deferred.add(call.key)
        if call.lock:
            self._deferred_locks.add(call.lock)
        self._due.pop(call.key, None)
        if final := call.gives_up(error, self._settings.ttl):
            self._finish(call, final)

    def _remove(self, call: Call) -> None:
        del self._calls[call.key]
        self._due.pop(call.key, None)
        self._denied.discard(call.key)

    def _finish(self, call: Call, result: Message | HoldfastError) -> None:
        if call.key in self._calls:
            self._remove(call)
            call.on_result(result)

    def _is_overdue(self, time: float) -> bool:
        """Report whether a probe or a call has gone unanswered for too long."""
        if self._probed_at is not None:
            limit = _PROBE_SECONDS * 2 ** min(self._timeouts // 3, 3)
            if time - self._probed_at > limit:
                return True
        oldest = next(iter(self._due.values()), time)
        return time - oldest > 1.5 * self._settings.call_timeout(self._timeouts)

    def _on_frame(self, frame: Message) -> None:
        self._probed_at = None
        key = int(frame.get("id", 0))
        call = self._calls.get(key)
        if "error" in frame:
            return self._on_error(key, call, frame["error"])
        if call is None:
            if "members" in frame:
                addresses = frame["members"].get("addresses", ())
                self._network.learn_members(addresses)
            return
        if not self._has_served and self._stream:
            self._has_served = True
            self._network.pool.served(self._stream.endpoint)
        if self._timeouts or call.failing_since:
            self._pauses = Backoff(self._settings.max_backoff)
            if now() - self._due.get(key, now()) < self._settings.call_timeout(0):
                self._timeouts = 0
        reply = frame.get(FRAME_NAMES[call.method])
        if reply is not None:
            self._remove(call)
            call.on_result(reply)
        elif "queued" in frame:
            self._due.pop(key, None)
            call.mark_queued()

    def _on_error(self, key: int, call: Call | None, info: Message) -> None:
        assert self._stream
        error = error_of(self._stream.endpoint.address, info)
        if isinstance(error, Retry) and call and not error.leader:
            self._defer(self._stream, call, error)
        elif isinstance(error, Retry):
            self._fail(error)
        elif key == self._attach_id and isinstance(error, (SessionLost, Denied)):
            self._disconnect()
            self._finish_all(error)
        elif key in (0, self._attach_id):
            self._fail(Retry(str(error)))
        elif call is None:
            return
        elif isinstance(error, Denied) and self._has_other_credentials(key):
            self._denied.add(key)
            self._network.rotation.failed(self._stream.credentials)
            self._reconnect(0, "")
        else:
            self._finish(call, error)

    def _has_other_credentials(self, key: int) -> bool:
        assert self._stream
        if key in self._denied:
            return False
        return self._network.rotation.alternative(self._stream.credentials) is not None

    def _finish_all(self, error: HoldfastError) -> None:
        for call in list(self._calls.values()):
            self._finish(call, type(error)(*error.args))

    def _fail(self, error: Retry) -> None:
        """Handle the failure of a connection, or of an attempt to make one."""
        if stream := self._stream:
            self._network.directory.failed(stream.endpoint)
            self._network.pool.broke(stream.endpoint)
            self._mute_connections = self._mute_connections + 1 if stream.is_mute else 0
            if self._mute_connections >= _MAX_MUTE_CONNECTIONS:
                return self._fall_back(_FALLBACK_SECONDS)
        self._reconnect(self._pauses.next_pause(), error.leader)
        for call in list(self._calls.values()):
            if final := call.gives_up(error, self._settings.ttl):
                self._finish(call, final)

    def _fall_back(self, seconds: float) -> None:
        self._disconnect()
        self._mute_connections = 0
        self._network.next_upgrade = now() + seconds
        calls, self._calls = self._calls, {}
        for call in calls.values():
            self._delegate(call)

    def _disconnect(self) -> None:
        if self._dialer:
            self._dialer.close()
        if self._stream:
            self._stream.close()
            if self._stream in self._worker.lent_streams:
                self._worker.lent_streams.remove(self._stream)
            else:
                self._worker.streams.remove(self._stream)
        self._stream, self._dialer, self._probed_at = None, None, None
        self._has_served = False
        self._due.clear()
        self._deferred.clear()
        self._deferred_locks.clear()

    def _reconnect(self, delay: float, leader: str) -> None:
        self._disconnect()
        if self._calls:
            self._connect(delay, leader)

    def _connect(self, delay: float, leader: str) -> None:
        self._dialer = dialer = self._network.caller()

        def dial() -> None:
            result: Upgraded | Exception
            try:
                result = dialer.upgrade(leader)
            except Exception as error:
                result = error
            if dialer is self._dialer:
                self._worker.post(self._dialed, dialer, result)
            dialer.close()

        def start() -> None:
            if dialer is self._dialer:
                try:
                    self._worker.start_helper(dial)
                except RuntimeError as error:
                    self._fail(Retry(f"no thread can be started: {error}"))

        self._worker.call_later(delay, start)

    def _dialed(self, dialer: NetworkCaller, result: Upgraded | Exception) -> None:
        if dialer is not self._dialer:
            return
        self._dialer = None
        if isinstance(result, Upgraded):
            self._attach(result)
        elif isinstance(result, UpgradeRefused):
            # Callers have to wait for each attempt that gets no answer.
            self._fall_back(_FALLBACK_SECONDS * (10 if result.silently else 1))
        elif isinstance(result, Denied) or getattr(result, "denied", False):
            self._finish_all(Denied(str(result)))
        else:
            self._fail(result if isinstance(result, Retry) else Retry(repr(result)))

    def _attach(self, upgraded: Upgraded) -> None:
        self._stream = stream = FrameStream(upgraded, self._on_frame, self._fail)
        self._worker.streams.append(stream)
        if self._attach_id:
            self._on_reconnect()
        self._attach_id = next(self._ids)
        attach = {
            "session": self._session,
            "instance": self._instance,
            "number": str(self._attach_id),
        }
        frame = {"id": str(self._attach_id), "attach": attach}
        stream.lines.append(encode(frame) + "\n")
        for call in self._calls.values():
            self._write(stream, call)
