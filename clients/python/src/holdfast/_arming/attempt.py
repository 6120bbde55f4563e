"""One attempt to arm a gate, as the acquire describes it to the gate."""

import contextlib
import enum
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from .._runtime.time import now
from ..errors import Refused

# How long a full pool is waited for by default, and can keep a lock from other hosts.
POOL_SECONDS = 30.0
# How long a waiting call gives a silent HTTP gate, unless its lease is longer.
SILENCE_SECONDS = 15.0


class Obstacle(enum.Enum):
    """A cause of failure that can pass by itself."""

    DRAINING = enum.auto()  # an older holder's write may still be running
    UNREACHABLE = enum.auto()  # the gate, or its database
    POOL_FULL = enum.auto()
    SERVICE_AWAY = enum.auto()  # it has cost a grant before the work began


@dataclass(frozen=True)
class Setback:
    """The classification of an error. Without an obstacle, the error is final."""

    error: Exception
    obstacle: Obstacle | None
    # For how many seconds a call without an explicit wait retries this obstacle.
    patience: float = 0.0
    # The user's limit on the gate or its pool, in seconds. No wait extends it.
    limit: float = math.inf
    # Whether the client has ended the attempt, because the gate did not answer.
    is_silence: bool = False


@dataclass(frozen=True)
class Attempt:
    """The limits of an attempt, and a place for the gate to classify its error.

    The defaults describe a direct call of a gate's `arm`.
    """

    gate: object = None  # the one that the acquire calls
    may_retry: bool = False  # whether the caller waits at all
    has_wait: bool = False  # whether its wait is explicit
    seconds: float = math.inf  # the time that is left, if this is a retry
    longest_silence: float = math.inf  # for which an HTTP gate may keep the lock
    pool_until: float = 0.0  # when the lock must go back, even if the pool is serving
    is_stopped: Callable[[], bool] = bool
    is_contended: Callable[[], bool] = bool
    setbacks: list[Setback] = field(default_factory=list)

    def seen_by(self, gate: object) -> "Attempt":
        """Return the attempt for a gate, which an application's gate may wrap.

        A wrapper may have a fallback, so its call is a direct one. If it passes the
        error on, the acquire still finds the classification.
        """
        if gate is self.gate:
            return self
        return Attempt(
            may_retry=self.may_retry,
            has_wait=self.has_wait,
            longest_silence=self.longest_silence,
            setbacks=self.setbacks,
        )

    def pool_seconds(self, is_serving: bool | None) -> float:
        """Return for how much longer the gate may stay in the queue of a full pool.

        Leaving the queue loses the place in it, so a pool with a long queue would
        never serve a series of short attempts. `is_serving` says whether the pool
        has served others lately, and is None if the pool does not reveal that.
        """
        if is_serving is None:
            # A second chance for such a pool, at no known cost to other hosts.
            is_serving = self.seconds < math.inf and not self.is_contended()
        if not is_serving or self.is_stopped():
            return 0.0
        return max(self.pool_until - now(), 0.0)

    def report(self, setback: Setback) -> None:
        """Classify an error that the gate is about to raise. The first one counts."""
        if self.gate is not None or self.may_retry:
            self.setbacks.append(setback)

    @contextlib.contextmanager
    def reporting(self, classify: Callable[[Exception], Setback]) -> Iterator[None]:
        """Classify the error of a block."""
        try:
            yield
        except Exception as error:
            self.report(classify(error))
            raise

    def take_setback(self, error: Exception) -> Setback:
        """Return the classification of the error that has ended the attempt."""
        reported = [each for each in self.setbacks if each.error is error]
        self.setbacks.clear()  # the error's traceback leads back here
        return reported[0] if reported else by_kind(error)


def by_kind(error: Exception) -> Setback:
    """Classify an error of any gate, including an application's own."""
    is_draining = isinstance(error, Refused) and error.kind == "undrained"
    return Setback(error, Obstacle.DRAINING if is_draining else None)


def silence(error: Exception) -> Setback:
    """Classify the error of a database connection that the client has broken."""
    return Setback(error, Obstacle.UNREACHABLE, is_silence=True)


def pool_full(error: Exception, limit: float = math.inf) -> Setback:
    """Classify the error of a pool that had no connection to lend."""
    return Setback(error, Obstacle.POOL_FULL, POOL_SECONDS, limit)
