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
from types import CodeType, FrameType
from typing import NamedTuple

from ._native import is_only_thread

_CONTEXTLIB = vars(contextlib)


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

    __slots__ = ("sites", "thread", "loop", "task_id")

    def __init__(self, frame: FrameType | None, in_task: bool) -> None:
        self.sites = _sites(frame)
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
        return self.encloses(scope, with_statements_only=True)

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


def calling_frame() -> FrameType | None:
    """Return the frame that called the caller, unless it was called from C."""
    return sys._getframe(1).f_back


def _sites(frame: FrameType | None) -> list[Site]:
    """Return the entering frame, and those that entered it through contextlib."""
    sites = []
    while frame:
        if frame.f_globals is _CONTEXTLIB:
            frame = frame.f_back
            continue
        code = frame.f_code
        sites.append(Site(id(frame), code, frame.f_lasti))
        frame = frame.f_back
        is_wrapper = code.co_name in ("__enter__", "__aenter__")
        if not frame or not is_wrapper and frame.f_globals is not _CONTEXTLIB:
            break
    return sites


@functools.lru_cache(maxsize=256)
def _enters_block(code: CodeType, offset: int) -> bool:
    names = [i.opname for i in dis.get_instructions(code) if i.offset <= offset]
    if names[-1:] == ["SEND"]:
        names = names[:-3]  # the instructions that await __aenter__
    if names[-2:] == ["LOAD_SPECIAL", "CALL"]:  # from Python 3.14
        return True
    return names[-1:] in (["BEFORE_WITH"], ["BEFORE_ASYNC_WITH"])
