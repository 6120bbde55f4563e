"""Ties the end of a `with` statement to the grant that this statement acquired.

A `with` statement looks up `__exit__` before it calls `__enter__`, and keeps the
result until it is over. `ExitMethod` makes that a new object each time. It tells
apart the statements that share a block, and its disappearance reveals a statement
whose `__exit__` was cut short by an exception before it could release anything.
"""

import functools
import weakref
from collections.abc import Callable
from typing import Any, TypeVar, cast

from ._scope import Site, calling_frame

F = TypeVar("F", bound=Callable[..., Any])


class Statement:
    """One execution of a `with` statement."""

    __slots__ = ("entry", "_site", "_starting", "_frame_id", "_on_skip", "_watch")

    def __init__(self, starting: "dict[int, Statement]", frame_id: int) -> None:
        self.entry: Any = None  # set once the block is entered
        self._site: Site | None = None
        self._starting = starting
        self._frame_id = frame_id
        self._on_skip: Callable[[Any], None] | None = None
        self._watch: object = None
        starting[frame_id] = self

    def bind(self, leave: Callable[..., Any]) -> Callable[..., Any]:
        """Return the `__exit__` of this statement."""
        bound = functools.partial(leave, self)
        self._watch = weakref.ref(bound, self._on_end)
        return bound

    def entered(self, entry: Any, site: Site, on_skip: Callable[[Any], None]) -> None:
        """Have `on_skip(entry)` called if the statement ends without `finish`."""
        self._site, self._on_skip, self.entry = site, on_skip, entry

    def finish(self) -> None:
        """Record that `__exit__` has done its work."""
        self._watch = None
        if self._starting.get(self._frame_id) is self:
            del self._starting[self._frame_id]

    def _on_end(self, _: object) -> None:
        self.finish()
        # Code that calls the methods by hand may drop `__exit__` while it works.
        if self._on_skip and self._site and self._site.is_with_statement():
            self._on_skip(self.entry)


class ExitMethod:
    """Gives each lookup of a method on a block its own `Statement`."""

    def __init__(self, function: Callable[..., Any], leave: str) -> None:
        self.__func__ = function  # for callers that go through the class
        self._leave = leave

    def __get__(self, block: Any, owner: object = None) -> Callable[..., Any]:
        if block is None:
            return self.__func__
        statement = Statement(block._starting, id(calling_frame()))
        return statement.bind(getattr(block, self._leave))


def per_statement(leave: str) -> Callable[[F], F]:
    """Make `with` call the method named `leave`, with its `Statement` first."""

    def decorate(function: F) -> F:
        return cast(F, ExitMethod(function, leave))

    return decorate
