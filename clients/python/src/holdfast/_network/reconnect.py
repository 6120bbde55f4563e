"""Decides when a new connection may be opened (rule C7 of the protocol)."""

from collections.abc import Sequence
from dataclasses import dataclass

BUDGET = 4


@dataclass(frozen=True)
class AddressState:
    """All that `decide` knows about one address. Times are in seconds."""

    ttl: float
    debt: float  # the time until the budget is full again
    kept: bool = False  # an open connection is free
    refused: bool = False  # it leads through a balancer to a member that cannot serve
    attempts: Sequence[float] = ()  # the ages of the unanswered ones, oldest first
    on_kept: bool = False  # the newest uses a connection that has worked before
    # If the newest attempt is an unanswered TLS handshake: the age of the newest
    # attempt at each other address of which the same is true.
    rivals: Sequence[float] = ()


def refill_seconds(ttl: float) -> float:
    """Return the time in which the budget gains one connection."""
    return min(1.0, ttl / 8)


def decide(state: AddressState) -> tuple[bool, float]:
    """Return whether to use the kept connection, or else the delay of a new one.

    The clients in all languages share the cases in `reconnect.json`.
    """
    budget_delay = state.debt - (BUDGET - 1) * refill_seconds(state.ttl)
    delay = max(budget_delay, _repeat_delay(state), 0.0)
    if state.kept and (not state.refused or delay > 0):
        return True, 0.0
    return False, delay


def _repeat_delay(state: AddressState) -> float:
    """Return how long the unanswered attempts must still be awaited."""
    if not state.attempts:
        return 0.0
    oldest, newest = state.attempts[0], state.attempts[-1]
    repeat = min(max(state.ttl / 4, 0.3), 4.0 if state.on_kept else 2.0)
    pause = max(repeat, oldest / 3)
    # Several silent servers are probably all busy, so they share one repeat per
    # pause. The address that has waited longest is first.
    if any(age > newest for age in state.rivals):
        pause += repeat
    return pause - min([newest, *state.rivals])
