"""Selects the state that serves a client's next call."""

from collections.abc import Callable, Hashable

from .._runtime.native import process_identity, refuse_eventlet
from .process import ProcessState


class States:
    """A client's states: one for each process, and each place that keeps its locks."""

    def __init__(
        self, create: Callable[[], ProcessState], place: Callable[[], Hashable]
    ) -> None:
        self._create = create
        self._place = place
        # Inherited entries stay, so that a child finalizes nothing of its parent's.
        self._states: dict[tuple[tuple[int, int], Hashable], ProcessState] = {}

    def current(self) -> ProcessState:
        """Return the state for a new call. Earlier grants stay with theirs."""
        key = process_identity(), self._place()
        if state := self._states.get(key):
            return state
        refuse_eventlet()
        state = self._create()
        state.closed = any(earlier.closed for earlier in self.of_this_process())
        return self._states.setdefault(key, state)

    def of_this_process(self) -> list[ProcessState]:
        """Return the states that are not inherited."""
        identity = process_identity()
        return [s for s in self._states.copy().values() if s.identity == identity]
