"""Request IDs, which make acquires safe to resend."""

import heapq

_MAX_LANES = 10_000  # the server's limit for one session


class Lanes:
    """Hands out request IDs. A lane carries one unsettled request at a time."""

    def __init__(self) -> None:
        self._last: list[int] = []
        self._free: list[int] = []

    @property
    def exhausted(self) -> bool:
        """Whether no lane is left."""
        return not self._free and len(self._last) >= _MAX_LANES

    def take(self) -> tuple[int, str]:
        """Return the lowest free lane, and its next ID as a member of a request."""
        if not self._free:
            self._free.append(len(self._last))
            self._last.append(0)
        lane = heapq.heappop(self._free)
        self._last[lane] += 1
        return lane, f'"request":{{"lane":{lane},"n":"{self._last[lane]}"}}'

    def free(self, lane: int) -> None:
        """Allow the reuse of a lane whose request has its final answer."""
        heapq.heappush(self._free, lane)
