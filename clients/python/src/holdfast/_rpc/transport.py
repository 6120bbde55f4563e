"""The interface between the session rules and whatever carries their calls."""

import json
from collections.abc import Callable
from typing import Protocol, runtime_checkable

from .._runtime.time import now
from ..errors import HoldfastError, Unavailable
from .replies import Message, Misconfigured

Result = Message | HoldfastError

encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode

# Giving up on these would leave a lock taken for as long as its session lives.
_NEVER_GIVE_UP = ("Release", "Cancel", "RefundPeriod")


class Slot(Protocol):
    """A place on a connection for one call, which any thread may write."""

    def write(self, method: str, fields: str) -> None:
        """Send the call without blocking. The channel deals with any failure."""

    def spoil(self) -> None:
        """Make the channel send the call again, as it may not have been written."""


class Exchange(Slot, Protocol):
    """A slot whose caller also reads the response. Only `read` blocks."""

    def read(self) -> Message | None:
        """Wait briefly for a success. After None, the worker must finish the call."""

    def recall(self) -> None:
        """Get the connection back soon, whatever the caller does. For the worker."""

    def give_back(self) -> None:
        """Complete any recall now, as the caller has finished. For the worker."""


class LentConnection(Protocol):
    """An idle connection that the worker leaves to one caller at a time."""

    def exchange(self) -> Exchange:
        """Prepare a call, on any thread."""

    def take_back(self) -> None:
        """Return the connection to the worker, while no call is using it."""


@runtime_checkable
class Lender(Protocol):
    """A channel that can lend its connection."""

    def lend(self) -> LentConnection | None:
        """Stop serving the connection and return it, if it is idle and healthy."""


class Call:
    """An idempotent request, which a channel resends until it has a final answer."""

    __slots__ = (
        "method",
        "fields",
        "on_result",
        "is_unary",
        "lock",
        "waits",
        "has_deadline",
        "queued",
        "failure",
        "failing_since",
        "slot",
        "key",
    )

    def __init__(
        self, method: str, fields: str, on_result: Callable[[Result], None]
    ) -> None:
        self.method = method
        self.fields = fields  # the JSON members of the request, without its session
        self.on_result = on_result
        self.is_unary = False  # whether a server may not know the frame of its method
        self.lock = ""  # of an acquire
        self.waits = False  # whether the server may queue it
        self.has_deadline = False  # whether the end of an explicit wait withdraws it
        self.queued = False  # whether the server is known to have done so
        self.failure = ""  # of the last attempt
        self.failing_since: float | None = None
        self.slot: Slot | None = None  # if its caller has written it already
        self.key = 0  # the channel's own

    def mark_queued(self) -> None:
        """Record that the request is in its lock's queue."""
        self.queued, self.failing_since = True, None

    def gives_up(self, failure: Exception, limit: float) -> Unavailable | None:
        """Record a failed attempt. Return an error after `limit` seconds of them."""
        self.failure = str(failure)
        if self.failing_since is None:
            self.failing_since = now()
        if self.has_deadline and not isinstance(failure, Misconfigured):
            return None
        if self.method in _NEVER_GIVE_UP or now() - self.failing_since < limit:
            return None
        subject = f"acquire {self.lock!r}" if self.lock else self.method
        return Unavailable(f"{subject}: {failure}")


def members(**fields: object) -> str:
    """Encode the fields of a `Call`."""
    return encode(fields)[1:-1]


class Channel(Protocol):
    """Delivers calls. It is used on the worker thread, and never blocks.

    Acquires of one lock reach the service in the order in which they were sent.
    A call gets one result, unless it is forgotten or the channel is closed.
    """

    def send(self, call: Call) -> None:
        """Start a call."""

    def reserve(self) -> Slot | None:
        """Return a slot for a later call, if the connection is idle and has them."""

    def forget(self, call: Call) -> None:
        """Stop resending a call. It may have taken effect, or may still do so."""

    def forget_all(self) -> None:
        """Forget all calls."""

    def tick(self) -> None:
        """Check the time limits."""

    def close(self) -> None:
        """Forget all calls, and free the connections and threads."""


class Caller(Protocol):
    """Makes single attempts of calls for one thread, on a connection of its own."""

    def call(self, method: str, body: str, timeout: float) -> Message:
        """Return the response, or raise its error. `Retry` means that none came."""

    def close(self) -> None:
        """Make the current call and all later ones fail. Any thread may do this."""


class Transport(Protocol):
    """A way to reach a service: the network, PostgreSQL, or the test double."""

    # Set while a session is alive. Until then, a replaced service may be adopted.
    in_session: bool

    def caller(self) -> Caller:
        """Return a caller that shares no connection."""

    def channel(
        self, session: Message | None, on_reconnect: Callable[[], None]
    ) -> Channel:
        """Return a channel for a session's ID and secret, or for calls without one."""

    def disconnect(self) -> None:
        """End the connections that are kept for later callers and channels."""
