"""Finds the tasks that an asynchronous block has started.

`gather` raises the first error at once, and leaves its other tasks running.
"""

import asyncio
from contextvars import ContextVar

SHUT_OUT = (
    "a fenced block failed while tasks that it had started were running, so its "
    "connection was closed: await them inside the block, as asyncio.TaskGroup does, "
    "or take a new connection"
)

# One label for each enclosing block. A task inherits them from the code that starts it.
_labels: ContextVar[tuple[object, ...]] = ContextVar("holdfast_blocks", default=())
# asyncpg runs this after a statement's timeout. It sends no statement.
_CANCEL_REQUEST = "Connection._cancel"


class StartedTasks:
    """The tasks that the current one starts until `close`, and those they start."""

    def __init__(self) -> None:
        self._owner = asyncio.current_task()
        self._label = object()
        _labels.set((*_labels.get(), self._label))

    def close(self) -> None:
        """Leave out the tasks that are started from here on."""
        _labels.set(tuple(each for each in _labels.get() if each is not self._label))

    def include_caller(self) -> bool:
        """Report whether one of them is calling."""
        is_labelled = self._label in _labels.get()
        return is_labelled and asyncio.current_task() is not self._owner

    def are_running(self) -> bool:
        """Report whether any of them has not ended."""
        for task in asyncio.all_tasks() - {self._owner}:
            name = getattr(task.get_coro(), "__qualname__", "")
            labels = task.get_context().get(_labels, ())
            if name != _CANCEL_REQUEST and self._label in labels:
                return True
        return False
