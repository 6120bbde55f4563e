"""The lease clock, durations and backoff."""

import functools
import math
import random
import sys
import time
from collections.abc import Callable
from datetime import timedelta

from ..errors import Invalid
from .values import describe

Duration = float | timedelta

# The module's own generator leaves a seeded application's sequence alone, and
# differs between forked workers.
_jitter = random.SystemRandom()


def _clock() -> Callable[[], float]:
    """Bind the clock now, where libraries such as freezegun cannot replace it."""
    if sys.platform == "linux":
        return functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
    else:
        return functools.partial(time.monotonic)


# Returns monotonic seconds that include the time spent in suspend.
now = _clock()


def seconds(name: str, value: Duration, least: float, most: float) -> float:
    """Convert the argument `name` to seconds, and check its range."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise Invalid(f"{name} is {describe(value)}: want seconds or a timedelta")
    if not least <= value <= most:
        limit = "or more" if most == float("inf") else f"to {most:.0f}"
        raise Invalid(
            f"{name} is {describe(value)}: want seconds from {least:g} {limit}"
        )
    return math.inf if value > sys.float_info.max else float(value)


class Backoff:
    """Growing, jittered pauses of at most `most` seconds.

    This is not a generator, because the garbage collector resumes an abandoned one on
    any thread, and discards a KeyboardInterrupt that arrives meanwhile.
    """

    def __init__(self, most: float, first: float = 0.02) -> None:
        self._most = most
        self._pause = first

    def next_pause(self) -> float:
        pause = min(self._pause, self._most)
        self._pause = 2 * pause
        return pause * _jitter.uniform(0.5, 1)
