"""Elects a primary: the holder of a lock, which campaigns again after each term."""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Iterator
from typing import TypeVar

from ._block import Block
from ._grant import Grant, is_stale
from ._runtime.callbacks import warn
from ._runtime.signals import blocking_signal
from ._runtime.time import Backoff, now
from ._session.process import ProcessState
from ._want import Want
from ._work import call, call_async, check_work
from .errors import Denied, HeldByYou, Invalid

T = TypeVar("T")

_MAX_PAUSE_SECONDS = 1.0


def lead(
    state: Callable[[], ProcessState], want: Want, work: Callable[[Grant], T]
) -> T | None:
    """Call `work` in each term, until it ends during one or the client is closed."""
    check_work(work, is_awaited=False)
    rounds = _Rounds(state(), want.name)
    block = Block(state, Grant, [want], math.inf)
    while not rounds.is_over():
        with rounds.running(), block as grant, rounds.term(grant):
            return call(work, grant)
        blocking_signal().wait(rounds.pause())
    return None


async def lead_async(
    state: Callable[[], ProcessState], want: Want, work: Callable[[Grant], Awaitable[T]]
) -> T | None:
    """Like `lead`, for an async function."""
    check_work(work, is_awaited=True)
    rounds = _Rounds(state(), want.name)
    block = Block(state, Grant, [want], math.inf)
    while not rounds.is_over():
        with rounds.running():
            async with block as grant:
                with rounds.term(grant):
                    return await call_async(work, grant)
        await asyncio.sleep(rounds.pause())
    return None


class _Rounds:
    """The decisions of one loop, which are the same for threads and tasks."""

    def __init__(self, state: ProcessState, name: str) -> None:
        self._state = state
        self._name = name
        self._pauses = Backoff(_MAX_PAUSE_SECONDS)
        self._has_won = False
        self._grant: Grant | None = None  # of the current round
        self._reported = ""
        if self._state.closed:
            raise Invalid("the client is closed")

    @contextlib.contextmanager
    def term(self, grant: Grant) -> Iterator[None]:
        """Enclose a primary's work, which closing the client ends at once."""
        self._grant, self._has_won, began = grant, True, now()
        try:
            with grant._awaiting_loss():
                yield
        finally:
            # Work that a gate refuses in every term must not make the loop spin.
            if now() - began > _MAX_PAUSE_SECONDS:
                self._reset()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Enclose an attempt and its term. Suppress errors that the loop survives."""
        self._grant = None
        try:
            yield
        except Exception as error:  # a gate may raise its driver's own errors
            if self._is_fatal(error):
                raise
            if self.is_over():
                return
            if str(error) != self._reported:
                self._reported = str(error)
                warn(f"the campaign for {self._name!r} goes on: {error}")
        else:
            self._reset()

    def pause(self) -> float:
        """Return the seconds before the next attempt."""
        return 0.0 if self.is_over() else self._pauses.next_pause()

    def is_over(self) -> bool:
        """Report whether the client is closed."""
        return self._state.closed

    def _is_fatal(self, error: Exception) -> bool:
        if self._grant:
            return not (self._grant._lost() or is_stale(error))
        if isinstance(error, Invalid) and error._may_pass:
            return False
        mistakes = (Invalid, Denied, HeldByYou, TypeError, AttributeError, NameError)
        return isinstance(error, mistakes) and not (self._has_won or self.is_over())

    def _reset(self) -> None:
        self._reported, self._pauses = "", Backoff(_MAX_PAUSE_SECONDS)
