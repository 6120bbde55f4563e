"""Keeps the acquires of one lock in order when each has its own connection.

A unary call does not report that it is queued. So the next acquire of a lock is
held back until the previous one is answered, or shows up in the lock's queue.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from .._rpc.transport import Call, Result, members
from .._runtime.worker import Worker
from ..errors import HoldfastError

_MAX_SENT = 32  # for one lock; the others wait in this process
_FIRST_CHECK_SECONDS = 0.005
_MAX_CHECK_SECONDS = 1.0
# If a wait does not show up, as in a very long queue, acquires that do not wait
# may pass it after this many checks.
_PATIENT_CHECKS = 6


@dataclass(eq=False)
class _Line:
    """The open acquires of one lock."""

    lock: str
    held_back: dict[Call, None] = field(default_factory=dict)
    sent: set[Call] = field(default_factory=set)
    unconfirmed: Call | None = None  # the last one that was sent
    checks: int = 0
    check: Call | None = None
    # The open waits when the check was sent. A later count would be too low: the
    # answer may list a wait that has been granted since.
    waits: int = 0


class AcquireOrder:
    """Decides when each acquire is sent, through `start`."""

    def __init__(
        self,
        worker: Worker,
        session_id: str,
        start: Callable[[Call], None],
        stop: Callable[[Call], None],
    ) -> None:
        self._worker = worker
        self._session_id = session_id
        self._start = start
        self._stop = stop
        self._lines: dict[str, _Line] = {}

    def add(self, call: Call) -> None:
        """Send an acquire as soon as it cannot overtake an earlier one."""
        line = self._lines.setdefault(call.lock, _Line(call.lock))
        line.held_back[call] = None
        self._advance(line, has_try=not call.waits)

    def remove(self, call: Call) -> None:
        """Forget a call that was answered or given up."""
        line = self._lines.get(call.lock)
        if line is None:
            return
        line.held_back.pop(call, None)
        line.sent.discard(call)
        if line.unconfirmed is call:
            self._confirm(line)
        self._advance(line, has_try=False)
        if not line.sent and not line.held_back:
            self._lines.pop(call.lock, None)

    def clear(self) -> None:
        """Forget all calls."""
        for line in self._lines.values():
            line.held_back.clear()
            self._confirm(line)
        self._lines.clear()

    def _advance(self, line: _Line, has_try: bool) -> None:
        if line.held_back and not line.unconfirmed and len(line.sent) < _MAX_SENT:
            line.unconfirmed = next(iter(line.held_back))
            self._send(line, line.unconfirmed)
        last = line.unconfirmed
        has_waiters = len(line.sent) > 1 or line.checks >= _PATIENT_CHECKS
        if has_try and has_waiters:
            for call in [call for call in line.held_back if not call.waits]:
                self._send(line, call)  # it cannot win, so its place does not matter
        if line.held_back and last and last.waits and line.check is None:
            self._schedule_check(line)

    def _send(self, line: _Line, call: Call) -> None:
        del line.held_back[call]
        line.sent.add(call)
        self._start(call)

    def _confirm(self, line: _Line) -> None:
        if line.check:
            self._stop(line.check)
        line.unconfirmed, line.check, line.checks = None, None, 0

    def _schedule_check(self, line: _Line) -> None:
        fields = members(lock=line.lock, queueLimit=1000)
        line.check = check = Call("GetLock", fields, lambda r: self._checked(line, r))

        def start() -> None:
            if line.check is check:
                line.waits = sum(call.waits for call in line.sent)
                self._start(check)

        delay = _FIRST_CHECK_SECONDS * 2 ** min(line.checks, 10)
        self._worker.call_later(min(delay, _MAX_CHECK_SECONDS), start)

    def _checked(self, line: _Line, result: Result) -> None:
        line.check = None
        line.checks += 1
        last = line.unconfirmed
        lock = {} if isinstance(result, HoldfastError) else result.get("lock", {})
        sessions = [waiter.get("sessionId") for waiter in lock.get("queue", ())]
        if last and sessions.count(self._session_id) >= line.waits:
            self._confirm(line)
            last.mark_queued()
        self._advance(line, has_try=True)
