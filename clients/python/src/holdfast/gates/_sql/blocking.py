"""Runs coroutines that never suspend, for callers without an event loop."""

from collections.abc import Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, Generic, TypeVar, cast

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Return the result of a coroutine that makes only blocking calls."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return cast(T, done.value)
    coroutine.close()
    raise RuntimeError("a blocking call of the gate tried to suspend")


class Context(Generic[T]):
    """Lets `with` use an asynchronous context manager that never suspends."""

    def __init__(self, manager: AbstractAsyncContextManager[T]) -> None:
        self._manager = manager

    def __enter__(self) -> T:
        return run(self._manager.__aenter__())

    def __exit__(self, *exc_info: Any) -> None:
        run(self._manager.__aexit__(*exc_info))
