"""Ties the end of a `with` statement to the grant that this statement acquired.

A `with` statement looks up `__exit__` before it calls `__enter__`, and keeps the
result until it is over. `ExitMethod` makes that a new object each time. It tells
apart the statements that share a block, and its disappearance reveals a statement
whose `__exit__` was cut short by an exception before it could release anything.
"""

import functools
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Any, TypeVar, cast

from .scope import calling_frame

F = TypeVar("F", bound=Callable[..., Any])


class Statement:
    """One execution of a `with` statement."""

    __slots__ = ("entry", "on_skip", "line", "_starting", "_frame_id", "_watch")

    def __init__(
        self, starting: "dict[int, Statement]", frame: FrameType | None
    ) -> None:
        self.entry: Any = None  # set once the block is entered
        # Called with the entry if the statement ends without `finish`.
        self.on_skip: Callable[[Any], None] | None = None
        self.line = frame.f_lineno if frame else None
        self._starting = starting
        self._frame_id = id(frame)
        self._watch: object = None
        starting[id(frame)] = self

    def bind(self, leave: Callable[..., Any]) -> Callable[..., Any]:
        """Return the `__exit__` of this statement."""
        bound = functools.partial(leave, self)
        self._watch = weakref.ref(bound, self._on_end)
        return bound

    def finish(self) -> None:
        """Record that `__exit__` has done its work."""
        self._watch = None
        if self._starting.get(self._frame_id) is self:
            del self._starting[self._frame_id]

    def _on_end(self, _: object) -> None:
        self.finish()
        if self.on_skip:
            self.on_skip(self.entry)


class ExitMethod:
    """Gives each lookup of a method on a block its own `Statement`."""

    def __init__(self, function: Callable[..., Any], leave: str) -> None:
        self.__func__ = function  # for callers that go through the class
        self._leave = leave

    def __get__(self, block: Any, owner: object = None) -> Callable[..., Any]:
        if block is None:
            return self.__func__
        statement = Statement(block._starting, calling_frame())
        return statement.bind(getattr(block, self._leave))


def per_statement(leave: str) -> Callable[[F], F]:
    """Make `with` call the method named `leave`, with its `Statement` first."""

    def decorate(function: F) -> F:
        return cast(F, ExitMethod(function, leave))

    return decorate
