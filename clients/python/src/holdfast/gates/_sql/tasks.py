"""Finds the tasks that an asynchronous block has started.

`gather` raises the first error at once, and leaves its other tasks running.
"""

import asyncio
import sys
import weakref
from contextvars import ContextVar
from typing import Any


class _Label:
    """Marks the tasks of one block. Only their contexts keep it alive."""


# A task inherits this from the code that starts it.
_labels: ContextVar[tuple[_Label, ...]] = ContextVar("holdfast_blocks", default=())
# asyncpg runs this after a statement's timeout. It sends no statement.
_CANCEL_REQUEST = "Connection._cancel"


class StartedTasks:
    """The tasks that the current one starts until `close`, and those they start."""

    def __init__(self) -> None:
        self._owner = asyncio.current_task()
        self._earlier = asyncio.all_tasks() if sys.version_info < (3, 12) else set()
        label = _Label()
        self._label = weakref.ref(label)
        _labels.set((*_labels.get(), label))

    def close(self) -> None:
        """Leave out the tasks that are started from here on."""
        _labels.set(tuple(each for each in _labels.get() if each is not self._label()))

    def include_caller(self) -> bool:
        """Report whether one of them is calling."""
        is_labelled = self._label() in _labels.get()
        return is_labelled and asyncio.current_task() is not self._owner

    async def settle(self) -> None:
        """Let the loop drop a task that has just ended, and so its label."""
        if sys.version_info < (3, 12) and self._label():
            await asyncio.sleep(0)

    def are_running(self) -> bool:
        """Report whether any of them has not ended. Call it after `close`."""
        for task in asyncio.all_tasks() - self._earlier - {self._owner}:
            name = getattr(task.get_coro(), "__qualname__", "")
            if name != _CANCEL_REQUEST and self._may_include(task):
                return True
        return False

    def _may_include(self, task: "asyncio.Task[Any]") -> bool:
        if sys.version_info >= (3, 12):
            return self._label() in task.get_context().get(_labels, ())
        # Python 3.11 hides a task's context. Any new task counts while a context has
        # the label, which at worst closes the connection of a failed block needlessly.
        return self._label() is not None
