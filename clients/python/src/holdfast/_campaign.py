"""Elects a primary: the holder of a lock, which campaigns again after each term."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable, Iterator

from ._acquisition import Acquisition
from ._callbacks import warn
from ._grant import Grant
from ._process import ProcessState
from ._scope import Scope, calling_frame
from ._signals import blocking_signal
from ._time import Backoff
from ._want import Want
from .errors import Denied, HeldByYou, HoldfastError, Invalid

_MAX_PAUSE_SECONDS = 1.0


class Campaign:
    """Yields a grant for each term as primary, to `for` or `async for`.

    A term ends with the loop's body. The body should return soon after a loss.
    """

    def __init__(self, state: Callable[[], ProcessState], want: Want) -> None:
        self._state = state
        self._want = want
        self._stopped = False
        self._attempts: set[Acquisition[Grant]] = set()

    def stop(self) -> None:
        """End the loop: at once if it is waiting, or else after the current term.

        Any thread, task or signal handler may call this.
        """
        self._stopped = True
        for attempt in self._attempts.copy():
            attempt.interrupt()

    def __iter__(self) -> Iterator[Grant]:
        rounds = _Rounds(self)
        while attempt := rounds.begin(Scope(calling_frame(), in_task=False)):
            with rounds.running(attempt):
                grant = attempt.acquire()
                try:
                    yield grant
                finally:
                    grant.release()
            blocking_signal().wait(rounds.pause())

    async def __aiter__(self) -> AsyncIterator[Grant]:
        rounds = _Rounds(self)
        while attempt := rounds.begin(Scope(calling_frame(), in_task=True)):
            with rounds.running(attempt):
                grant = await attempt.acquire_async()
                try:
                    yield grant
                finally:
                    await grant.release_async()
            await asyncio.sleep(rounds.pause())


class _Rounds:
    """The decisions of one loop, which are the same for threads and tasks."""

    def __init__(self, campaign: Campaign) -> None:
        self._campaign = campaign
        self._state = campaign._state()
        self._pauses = Backoff(_MAX_PAUSE_SECONDS)
        self._has_won = False
        self._reported = ""
        if self._state.closed:
            raise Invalid("the client is closed")

    def begin(self, scope: Scope) -> Acquisition[Grant] | None:
        """Return the next attempt, or None if the campaign is over."""
        campaign = self._campaign
        attempt = Acquisition(self._state, Grant, [campaign._want], math.inf, scope)
        campaign._attempts.add(attempt)
        if self._is_over():
            campaign._attempts.discard(attempt)
            return None
        return attempt

    @contextlib.contextmanager
    def running(self, attempt: Acquisition[Grant]) -> Iterator[None]:
        """Enclose an attempt and its term. Suppress errors that the loop survives."""
        try:
            yield
        except HoldfastError as error:
            if self._is_over():
                return
            if isinstance(error, (Invalid, Denied, HeldByYou)) and not self._has_won:
                raise
            if str(error) != self._reported:
                self._reported = str(error)
                warn(f"the campaign for {self._campaign._want.name!r} goes on: {error}")
        else:
            self._has_won, self._reported = True, ""
            self._pauses = Backoff(_MAX_PAUSE_SECONDS)
        finally:
            self._campaign._attempts.discard(attempt)

    def pause(self) -> float:
        """Return the seconds before the next attempt."""
        return 0.0 if self._is_over() else self._pauses.next_pause()

    def _is_over(self) -> bool:
        return self._campaign._stopped or self._state.closed
