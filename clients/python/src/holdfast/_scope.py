"""Tells whether a caller is inside a block, for which it then must not wait.

A grant belongs to no thread or task: a generator can enter a block on one pooled
thread and leave it on another. Only the call stack gives certainty.
"""

import asyncio
import contextlib
import dis
import functools
import sys
import threading
import weakref
from types import CodeType, FrameType
from typing import Any, NamedTuple

from ._native import is_only_thread

_CONTEXTLIB = vars(contextlib)
_EXIT_STACKS = (contextlib.ExitStack, contextlib.AsyncExitStack)
# The instructions that lie between the SEND of an `await` and the use of its result.
_AFTER_SEND = (
    "YIELD_VALUE",
    "RESUME",
    "JUMP_BACKWARD_NO_INTERRUPT",
    "END_SEND",
    "EXTENDED_ARG",
)


class Site(NamedTuple):
    """A point in a running function. It does not keep the frame's variables alive."""

    frame_id: int
    code: CodeType
    offset: int

    def is_with_statement(self) -> bool:
        """Report whether a `with` statement was entering its block at this point."""
        return _enters_block(self.code, self.offset)


class Scope:
    """Where a block was entered."""

    __slots__ = ("sites", "exit_stacks", "thread", "loop", "task_id")

    def __init__(self, frame: FrameType | None, in_task: bool) -> None:
        self.sites, self.exit_stacks = _trace_entry(frame)
        self.thread = threading.get_ident()
        self.loop = asyncio._get_running_loop() if in_task else None
        self.task_id = id(asyncio.current_task(self.loop)) if self.loop else 0

    def similarity(self, other: "Scope") -> tuple[bool, bool]:
        """Return a key that is highest for the same frame, and then the same caller."""
        frames = {site.frame_id for site in other.sites}
        same_frame = any(site.frame_id in frames for site in self.sites)
        same_task = self.task_id in (0, other.task_id)
        return same_frame, same_task and self.thread == other.thread


class Stack:
    """A snapshot of a caller that is about to wait."""

    def __init__(self, blocks_thread: bool) -> None:
        self._frames: dict[int, CodeType] = {}
        frame: FrameType | None = sys._getframe(1)
        while frame:
            self._frames[id(frame)] = frame.f_code
            frame = frame.f_back
        self._blocked_loop = asyncio._get_running_loop() if blocks_thread else None
        self._blocks_process = blocks_thread and is_only_thread()

    def prevents_release(self, scope: Scope | None) -> bool:
        """Report whether it is certain that the hold outlasts the caller's wait."""
        if self.encloses(scope, with_statements_only=True):
            return True
        return scope is not None and _ends_with_caller(scope)

    def encloses(self, scope: Scope | None, with_statements_only: bool = False) -> bool:
        """Report whether the caller runs inside the block, or blocks its task."""
        if self._blocks_process or scope is None:
            return self._blocks_process
        if scope.loop is not None and scope.loop is self._blocked_loop:
            return True
        return any(
            self._frames.get(site.frame_id) is site.code
            and (not with_statements_only or site.is_with_statement())
            for site in scope.sites
        )


class Requester(NamedTuple):
    """The thread that asks for a lock, and its task unless the call blocks."""

    thread: int
    task_id: int

    def may_be(self, holder: "Requester | None") -> bool:
        """Report whether this caller probably is the one that has to release."""
        if holder is None or holder.thread != self.thread:
            return False
        return not (self.task_id and holder.task_id) or self.task_id == holder.task_id


def calling_frame() -> FrameType | None:
    """Return the frame that called the caller, unless it was called from C."""
    return sys._getframe(1).f_back


def _trace_entry(frame: FrameType | None) -> tuple[list[Site], list[weakref.ref[Any]]]:
    """Return the entering frame, and those that entered it through contextlib.

    Also return the callbacks of the exit stacks on the way. They identify a stack
    better than the stack itself, because `pop_all` moves them to another.
    """
    sites, exit_stacks = [], []
    while frame:
        # `inner` has the `with` statement of a context manager used as a decorator.
        if frame.f_globals is _CONTEXTLIB and frame.f_code.co_name != "inner":
            if frame.f_code.co_name in ("enter_context", "enter_async_context"):
                exit_stacks.append(weakref.ref(frame.f_locals["self"]._exit_callbacks))
            frame = frame.f_back
            continue
        code = frame.f_code
        sites.append(Site(id(frame), code, frame.f_lasti))
        frame = frame.f_back
        is_wrapper = code.co_name in ("__enter__", "__aenter__")
        if not frame or not is_wrapper and frame.f_globals is not _CONTEXTLIB:
            break
    return sites, exit_stacks


def _ends_with_caller(scope: Scope) -> bool:
    """Report whether the caller is inside `with ExitStack() as name` of the block."""
    if not scope.exit_stacks or scope.thread != threading.get_ident():
        return False
    wanted = [callbacks() for callbacks in scope.exit_stacks]
    frame: FrameType | None = sys._getframe()
    while frame:
        for name in _with_targets(frame.f_code):
            stack: Any = frame.f_locals.get(name)
            # `isinstance` would evaluate the application's lazy objects.
            if issubclass(type(stack), _EXIT_STACKS):
                if any(stack._exit_callbacks is callbacks for callbacks in wanted):
                    return True
        frame = frame.f_back
    return False


@functools.lru_cache(maxsize=256)
def _enters_block(code: CodeType, offset: int) -> bool:
    names = [i.opname for i in dis.get_instructions(code) if i.offset <= offset]
    return _ends_with_entry(names)


@functools.lru_cache(maxsize=1024)
def _with_targets(code: CodeType) -> frozenset[str]:
    """Return the variables that only `with ... as` assigns."""
    targets, others = set[str](), set[str]()
    names: list[str] = []
    for instruction in dis.get_instructions(code):
        if instruction.opname.startswith("STORE_"):
            kind = targets if _ends_with_entry(names[-10:]) else others
            value = instruction.argval  # a pair if two instructions were combined
            kind.add(value[0] if isinstance(value, tuple) else value)
        if instruction.opname not in _AFTER_SEND:
            names.append(instruction.opname)
    return frozenset(targets - others)


def _ends_with_entry(names: list[str]) -> bool:
    """Report whether the last of these instructions enters a `with` block."""
    if names[-1:] == ["SEND"]:
        names = names[:-3]  # the instructions that await __aenter__
    if names[-2:] == ["LOAD_SPECIAL", "CALL"]:  # from Python 3.14
        return True
    return names[-1:] in (["BEFORE_WITH"], ["BEFORE_ASYNC_WITH"])
