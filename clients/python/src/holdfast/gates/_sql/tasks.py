"""Finds the tasks that an asynchronous block has started.

`gather` raises the first error at once, and leaves its other tasks running.
"""

import asyncio
import sys
import weakref
from contextvars import ContextVar, copy_context
from typing import Any

SHUT_OUT = (
    "a fenced block failed while tasks that it had started were running, so its "
    "connection was closed: await them inside the block, as asyncio.TaskGroup does, "
    "or take a new connection"
)

# One label for each enclosing block. A task inherits them from the code that starts it.
_labels: ContextVar[tuple[object, ...]] = ContextVar("holdfast_blocks", default=())
# asyncpg runs this after a statement's timeout. It sends no statement.
_CANCEL_REQUEST = "Connection._cancel"


class _Recorder:
    """A task factory that notes labels, because Python 3.11 hides a task's context."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.labels = weakref.WeakKeyDictionary[object, tuple[object, ...]]()
        self.previous = loop.get_task_factory()
        self.blocks = 0

    def __call__(self, loop: Any, coroutine: Any, /, **options: Any) -> Any:
        if self.previous:
            task = self.previous(loop, coroutine, **options)
        else:
            task = asyncio.Task(coroutine, loop=loop, **options)
        if (context := options.get("context")) is None:
            context = copy_context()
        self.labels[task] = context.get(_labels, ())
        return task


class StartedTasks:
    """The tasks that the current one starts until `close`, and those they start."""

    def __init__(self) -> None:
        self._owner = asyncio.current_task()
        self._label = object()
        _labels.set((*_labels.get(), self._label))
        if sys.version_info < (3, 12):
            self._earlier = asyncio.all_tasks()
            self._loop = asyncio.get_running_loop()
            factory = self._loop.get_task_factory()
            if not isinstance(factory, _Recorder):
                factory = _Recorder(self._loop)
                self._loop.set_task_factory(factory)
            factory.blocks += 1
            self._recorder = factory

    def close(self) -> None:
        """Leave out the tasks that are started from here on."""
        _labels.set(tuple(each for each in _labels.get() if each is not self._label))

    def stop_recording(self) -> None:
        """Give the loop its own task factory back, unless another block is running."""
        if sys.version_info < (3, 12):
            recorder = self._recorder
            recorder.blocks -= 1
            if not recorder.blocks and self._loop.get_task_factory() is recorder:
                self._loop.set_task_factory(recorder.previous)

    def include_caller(self) -> bool:
        """Report whether one of them is calling."""
        is_labelled = self._label in _labels.get()
        return is_labelled and asyncio.current_task() is not self._owner

    def are_running(self) -> bool:
        """Report whether any of them has not ended. Call it before `stop_recording`."""
        for task in asyncio.all_tasks() - {self._owner}:
            name = getattr(task.get_coro(), "__qualname__", "")
            if name != _CANCEL_REQUEST and self._may_include(task):
                return True
        return False

    def _may_include(self, task: "asyncio.Task[Any]") -> bool:
        if sys.version_info >= (3, 12):
            return self._label in task.get_context().get(_labels, ())
        if task in self._recorder.labels:
            return self._label in self._recorder.labels[task]
        return task not in self._earlier  # asyncio.Task() bypasses the factory
