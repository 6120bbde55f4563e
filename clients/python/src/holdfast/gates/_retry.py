"""Decides how long an HTTP gate is retried."""

import math

DEFAULT_SECONDS = 60.0


class Retry:
    """The series of attempts at one gate.

    Args:
        start: When the first attempt begins.
        wait_until: When the caller's wait ends. It is infinite without an explicit
            wait, and has passed for a call that does not wait.
        timeout: The gate's own limit, if it has one.
    """

    def __init__(self, start: float, wait_until: float, timeout: float | None) -> None:
        self._wait_until = wait_until
        self._limit = None if timeout is None else start + timeout
        # Each obstacle gets its own minute, because a restarted proxy is first
        # unreachable and then undrained.
        self._since: dict[bool, float] = {}

    def deadline(self, undrained: bool, began: float) -> float:
        """Note the obstacle of an attempt, and return when to give up."""
        if self._limit is not None:
            return self._limit if undrained else min(self._limit, self._wait_until)
        by_default = self._since.setdefault(undrained, began) + DEFAULT_SECONDS
        if self._wait_until == math.inf:
            return by_default
        return max(by_default, self._wait_until) if undrained else self._wait_until
