"""Request IDs, which make acquires safe to resend."""

import heapq

_MAX_LANES = 10_000  # the server's limit for one session


def request_id(lane: int, number: int) -> str:
    """Return an ID as a member of a request."""
    return f'"request":{{"lane":{lane},"n":"{number}"}}'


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
        return lane, request_id(lane, self._last[lane])

    def number(self, lane: int) -> int:
        """Return the number in the current ID of a lane that is taken."""
        return self._last[lane]

    def advance(self, lane: int, number: int) -> tuple[int, str]:
        """Like `take`, for a taken lane whose requests below `number` are settled."""
        self._last[lane] = number
        return lane, request_id(lane, number)

    def free(self, lane: int) -> None:
        """Allow the reuse of a lane whose request has its final answer."""
        heapq.heappush(self._free, lane)
