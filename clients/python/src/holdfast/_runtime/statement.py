"""Ties the end of a `with` statement to the grant that this statement acquired.

A `with` statement looks up `__exit__` before it calls `__enter__`, and keeps the
result until it is over. `ExitMethod` makes that a new object each time. It tells
apart the statements that share a block, and its disappearance reveals a statement
whose `__exit__` was cut short by an exception before it could release anything.

An exit stack also looks up `__exit__` first, so it ends its own grant wherever it is
closed.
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

    __slots__ = (
        "entry",
        "on_skip",
        "line",
        "_code",
        "_position",
        "_starting",
        "_frame_id",
        "_watch",
    )

    def __init__(
        self, starting: "dict[int, Statement]", frame: FrameType | None
    ) -> None:
        self.entry: Any = None  # set once the block is entered
        # Called with the entry if the statement ends without `finish`.
        self.on_skip: Callable[[Any], None] | None = None
        self.line = frame.f_lineno if frame else None
        self._code = frame.f_code if frame else None
        self._position = frame.f_lasti if frame else 0
        self._starting = starting
        self._frame_id = id(frame)
        self._watch: object = None
        starting[id(frame)] = self

    def bind(self, leave: Callable[..., Any]) -> Callable[..., Any]:
        """Return the `__exit__` of this statement."""
        bound = functools.partial(leave, self)
        self._watch = weakref.ref(bound, self._on_end)
        return bound

    def precedes(self, frame: FrameType) -> bool:
        """Report whether the frame has made this lookup on its way to `__enter__`.

        A lookup can outlive its function, whose address a later call then reuses.
        """
        return self._code is frame.f_code and self._position <= frame.f_lasti

    def finish(self) -> None:
        """Record that `__exit__` has done its work."""
        self._watch = None
        if self._starting.get(self._frame_id) is self:
            del self._starting[self._frame_id]

    def _on_end(self, _: object) -> None:
        self.finish()
        if self.on_skip:
            self.on_skip(self.entry)


def take_statement(
    starting: dict[int, Statement], frame: FrameType | None
) -> Statement | None:
    """Return the statement with which a frame is entering a block, if it has one."""
    if frame is None:
        return None
    statement = starting.pop(id(frame), None)
    return statement if statement and statement.precedes(frame) else None


class ExitMethod:
    """Gives each lookup of a method on a block its own `Statement`."""

    def __init__(self, function: Callable[..., Any], leave: str) -> None:
        self.__func__ = function  # for callers that go through the class
        self._leave = leave

    def __get__(self, block: Any, owner: object = None) -> Callable[..., Any]:
        if block is None:
            return self.__func__
        frame = calling_frame()
        while frame and _is_lookup_helper(frame):
            frame = frame.f_back
        return Statement(block._starting, frame).bind(getattr(block, self._leave))


def _is_lookup_helper(frame: FrameType) -> bool:
    """Report whether a frame may be looking up a method on behalf of an exit stack."""
    module = frame.f_globals.get("__name__")
    return module in ("contextlib", "inspect") and frame.f_code.co_name.startswith("_")


def per_statement(leave: str) -> Callable[[F], F]:
    """Make `with` call the method named `leave`, with its `Statement` first."""

    def decorate(function: F) -> F:
        return cast(F, ExitMethod(function, leave))

    return decorate
