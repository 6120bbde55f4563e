"""Lets one request answer for all that ask the same about a key.

Duplicates take turns, and one that awaits an outcome keeps its turn while the key is
running. A run that refuses one of them also refuses those that had begun before it was
sent. So each gets an answer that it could have got itself.
"""

import itertools
from collections import OrderedDict
from collections.abc import Hashable
from typing import Generic, TypeVar

from .._rpc.replies import Message

# All that decides whether a run refuses a request, and how long it is then remembered.
_FIELDS = (
    "lock",
    "onceFor",
    "waitForever",
    "retryFailed",
    "awaitOutcome",
    "rememberMs",
)

T = TypeVar("T", bound=Hashable)
_Question = tuple[object, ...]


class Duplicates(Generic[T]):
    """The requests with a key that have no row in the database."""

    def __init__(self) -> None:
        self._clock = itertools.count()
        self._questions: dict[T, _Question] = {}
        # When each has begun. For the first, which has the turn: when it was last sent.
        self._groups: dict[_Question, OrderedDict[T, int]] = {}

    def __contains__(self, asker: T) -> bool:
        return asker in self._questions

    def join(self, asker: T, request: Message) -> bool:
        """Add a request, and report whether it has the turn."""
        question = self._questions[asker] = tuple(map(request.get, _FIELDS))
        group = self._groups.setdefault(question, OrderedDict())
        group[asker] = next(self._clock)
        return len(group) == 1

    def note_attempt(self, asker: T) -> None:
        """Record that a request is about to be sent."""
        if asker in self:
            self._groups[self._questions[asker]][asker] = next(self._clock)

    def answered_with(self, asker: T) -> list[T]:
        """Return the others for which the refusal of a request counts."""
        if asker not in self:
            return []
        group = self._groups[self._questions[asker]]
        return [other for other, began in group.items() if began < group[asker]]

    def leave(self, asker: T) -> T | None:
        """Remove a request. Return the one that gets its turn, if there is one."""
        if asker not in self:
            return None
        question = self._questions.pop(asker)
        group = self._groups[question]
        had_turn = next(iter(group)) is asker
        del group[asker]
        if not group:
            del self._groups[question]
        return next(iter(group), None) if had_turn else None

    def disband(self, asker: T) -> list[T]:
        """Remove a request and its duplicates, and return those."""
        if asker not in self:
            return []
        group = self._groups.pop(self._questions[asker])
        for member in group:
            del self._questions[member]
        return [other for other in group if other is not asker]
