"""Lets a caller write its own frame while the worker has nothing to do.

That saves waking the worker twice for each call, which is most of what a lone caller
would add to the service's latency. With several callers, the worker writes their
frames together instead.
"""

from collections import deque
from typing import TYPE_CHECKING, Any

from .._rpc.transport import Slot
from .._runtime.worker import Worker

if TYPE_CHECKING:
    from .session import Session


class Shortcut:
    """The right to send one acquire or release, with the IDs that it needs."""

    def __init__(self, session: "Session", slot: Slot, lane: tuple[int, str]) -> None:
        self.session = session
        self.slot = slot
        self.lane = lane

    def return_lane(self) -> None:
        """Keep the lane for the next shortcut, on the worker thread."""
        self.session.spare_lanes.append(self.lane)

    def send(self, method: str, fields: str, *message: Any) -> None:
        """Write a frame, and leave the worker the message that makes it its own."""
        try:
            # The worker finds the message when the response wakes it.
            self.session.worker.enqueue(*message)
            self.slot.write(method, fields)
        except BaseException:
            self.slot.spoil()
            raise


class ShortcutOffer:
    """Holds a shortcut for as long as the worker sleeps."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._offered: deque[Shortcut] = deque()

    def offer(self, session: "Session") -> None:
        """Offer a shortcut if the session's connection allows it."""
        if shortcut := session.make_shortcut():
            self._offered.append(shortcut)

    def retract(self) -> None:
        """Take the shortcut back, unless a caller has it."""
        try:
            if self._offered:
                self._offered.pop().return_lane()
        except IndexError:
            pass

    def take(self) -> Shortcut | None:
        """Return the shortcut to one caller, if it can overtake no other message."""
        try:
            if self._offered and not self._worker.has_messages:
                shortcut = self._offered.pop()
                return None if shortcut.session.lease.loss() else shortcut
        except IndexError:
            pass
        return None
