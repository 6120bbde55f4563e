"""Decides whether a session's grants are still held. Any thread may ask."""

import asyncio
import functools
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from ._replies import Message
from ._runtime import logger, process_identity, run_callbacks
from ._time import now
from ._want import Want
from .errors import LockLost

_EXPLANATIONS = {
    "expired": "the lease expired while this process was paused or blocked",
    "unreachable": "the lease expired because it could not be renewed",
    "session-ended": "the service has ended the session",
    "revoked": "an operator revoked it",
    "max-hold": "its maximum hold time has passed",
    "closed": "the client was closed",
    "dropped": "its grant was garbage-collected without a release",
    "forked": "it belongs to the process that this one was forked from",
    "released": "it was released",
}


class Loss(NamedTuple):
    """Why a grant is no longer held."""

    cause: str
    detail: str = ""

    def error(self, lock: str) -> LockLost:
        """Return a new exception, so that threads share no traceback."""
        detail = f" ({self.detail})" if self.detail else ""
        message = f"lock {lock!r} is no longer held: {_EXPLANATIONS[self.cause]}"
        return LockLost(message + detail, self.cause, lock)


RELEASED = Loss("released")
FORKED = Loss("forked")


class Owner(NamedTuple):
    """The thread and the task that asked for a lock."""

    thread: threading.Thread
    task: asyncio.Task[Any] | None


@dataclass(eq=False)
class Hold:
    """The state of one grant. It does not keep the caller's `Grant` alive."""

    want: Want
    owner: Owner
    number: str
    token: str
    loss: Loss | None = None
    releasing: bool = False
    # Wakers run under the lease's mutex when the hold ends, and must not block.
    wakers: list[Callable[[], object]] = field(default_factory=list)
    # Callbacks are the application's, and run on another thread after a loss.
    callbacks: list[Callable[[LockLost], object]] = field(default_factory=list)


class Lease:
    """A session's deadline and holds. Every query reads the clock; loss is final."""

    def __init__(self, length: float, on_end: Callable[[], None]) -> None:
        self.loss: Loss | None = None
        self.contended: frozenset[str] = frozenset()
        self._length = length
        self._on_end = on_end
        self._process = process_identity()
        self._mutex = threading.RLock()
        self._deadline = float("inf")  # until the session is open
        self._failure = ""
        self._holds: dict[str, Hold] = {}
        self._by_name: dict[str, list[Hold]] = {}
        self._early_revocations: dict[str, Loss] = {}

    @property
    def inherited(self) -> bool:
        """Whether this is a forked copy, whose mutex and loop must not be used."""
        return self._process != process_identity()

    def remaining(self) -> float:
        """Return the seconds until the deadline. End the lease if it has passed."""
        if self.inherited:
            return 0.0
        if (left := self._deadline - now()) > 0 and not self.loss:
            return left  # a busy caller must not keep the mutex from the loop
        with self._mutex:
            left = self._deadline - now()
            if left <= 0:
                cause = "unreachable" if self._failure else "expired"
                self.end(Loss(cause, self._failure))
            return 0.0 if self.loss else left

    def loss_of(self, hold: Hold) -> Loss | None:
        """Return why the hold has ended, or None while it is held."""
        if self.inherited:
            return FORKED
        self.remaining()
        return hold.loss

    def renew(self, sent: float, reply: Message) -> None:
        """Apply the response to a call that left at `sent`."""
        with self._mutex:
            if not self.remaining():
                return
            # Revocations come first, because the new deadline does not cover them.
            for entry in reply.get("revoked", ()):
                if entry.get("cause") == "max-hold":
                    loss = Loss("max-hold")
                else:
                    loss = Loss("revoked", entry.get("by", ""))
                if hold := self._holds.get(entry["grant"]):
                    self.lose([hold], loss)
                else:
                    self._early_revocations[entry["grant"]] = loss
            self.contended = frozenset(reply.get("contended", ()))
            self._deadline, self._failure = sent + self._length, ""

    def renewal_failed(self, error: Exception) -> None:
        """Record the cause to report if the deadline passes."""
        with self._mutex:
            if self.remaining():
                self._failure = str(error)

    def forget_early_revocations(self) -> None:
        """Call this when no response with a grant can be on its way."""
        self._early_revocations.clear()

    def add(self, hold: Hold) -> bool:
        """Record a new grant, unless the lease has ended."""
        with self._mutex:
            if not self.remaining():
                return False
            hold.loss = self._early_revocations.pop(hold.number, None)
            self._holds[hold.number] = hold
            self._by_name.setdefault(hold.want.name, []).append(hold)
            return True

    def holds(self, name: str | None = None) -> list[Hold]:
        """Return the holds whose work may still be running, of one lock or all."""
        with self._mutex:
            found = self._by_name.get(name, []) if name else self._holds.values()
            return [hold for hold in found if not hold.releasing]

    def begin_release(self, holds: Iterable[Hold]) -> list[Hold]:
        """End the holds for their caller. Return those not released before."""
        with self._mutex:
            self.remaining()
            fresh = [hold for hold in holds if not hold.releasing]
            for hold in fresh:
                hold.releasing = True
            self.lose(fresh, RELEASED)
            return fresh

    def remove(self, hold: Hold) -> None:
        """Forget a hold that the service has freed."""
        with self._mutex:
            del self._holds[hold.number]
            self._by_name[hold.want.name].remove(hold)
            if not self._by_name[hold.want.name]:
                del self._by_name[hold.want.name]

    def end(self, loss: Loss) -> None:
        """End the lease and all its holds."""
        with self._mutex:
            if self.loss is None:
                self.loss = loss
                self.lose(list(self._holds.values()), loss)
                self._on_end()

    def lose(self, holds: Iterable[Hold], loss: Loss) -> None:
        """End the holds that are still held, and tell their listeners."""
        with self._mutex:
            holds = [hold for hold in holds if hold.loss is None]
            calls: list[Callable[[], object]] = []
            for hold in holds:
                hold.loss = loss
            for hold in holds:
                for wake in hold.wakers:
                    wake()
                if loss is not RELEASED:
                    error = loss.error(hold.want.name)
                    calls += [functools.partial(c, error) for c in hold.callbacks]
                hold.wakers, hold.callbacks = [], []
            if holds and loss is not RELEASED:
                error = loss.error(holds[0].want.name)
                more = f", and {len(holds) - 1} more" if holds[1:] else ""
                run_callbacks([lambda: logger.warning("%s%s", error, more)])
            if calls:
                run_callbacks(calls)

    def watch(self, holds: Iterable[Hold], wake: Callable[[], object]) -> None:
        """Call `wake` when one of the holds ends, or now if one has."""
        with self._mutex:
            for hold in holds:
                if hold.loss:
                    wake()
                else:
                    hold.wakers.append(wake)

    def unwatch(self, holds: Iterable[Hold], wake: Callable[[], object]) -> None:
        """Undo `watch`."""
        with self._mutex:
            for hold in holds:
                hold.wakers = [other for other in hold.wakers if other != wake]

    def on_lost(self, hold: Hold, callback: Callable[[LockLost], object]) -> None:
        """Run the callback on another thread if the hold is, or will be, lost."""
        loss: Loss | None = FORKED
        if not self.inherited:
            with self._mutex:
                if (loss := self.loss_of(hold)) is None:
                    hold.callbacks.append(callback)
        if loss and loss is not RELEASED:
            run_callbacks([functools.partial(callback, loss.error(hold.want.name))])
