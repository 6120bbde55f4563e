"""Finds the tasks that an asynchronous block has started.

`gather` raises the first error at once, and leaves its other tasks running.
"""

import asyncio
import gc
from contextvars import Context, ContextVar
from typing import Any

# A task inherits this from the code that starts it.
_groups: ContextVar[tuple["StartedTasks", ...]] = ContextVar(
    "holdfast_blocks", default=()
)
# asyncpg runs this after a statement's timeout. It sends no statement.
_CANCEL_REQUEST = "Connection._cancel"


class StartedTasks:
    """The tasks that the current one starts until `close`, and those they start."""

    def __init__(self) -> None:
        self._owner = asyncio.current_task()
        _groups.set((*_groups.get(), self))

    def close(self) -> None:
        """Leave out the tasks that are started from here on."""
        _groups.set(tuple(group for group in _groups.get() if group is not self))

    def include_caller(self) -> bool:
        """Report whether one of them is calling."""
        return self in _groups.get() and asyncio.current_task() is not self._owner

    def are_running(self) -> bool:
        """Report whether any of them has not ended."""
        for task in asyncio.all_tasks() - {self._owner}:
            if self not in _context_of(task).get(_groups, ()):
                continue
            if getattr(task.get_coro(), "__qualname__", "") != _CANCEL_REQUEST:
                return True
        return False


def _context_of(task: "asyncio.Task[Any]") -> Context:
    if hasattr(task, "get_context"):
        context: Context = task.get_context()
        return context
    # Python 3.11 lacks that method. A task's own context is the first that it holds.
    referents = gc.get_referents(task)
    for referent in referents[:]:
        if isinstance(referent, dict):  # the attributes of a task in pure Python
            referents += referent.values()
    return next((r for r in referents if isinstance(r, Context)), Context())
