"""Reads a lock, which needs no session. It runs on the caller's thread."""

from .._rpc.transport import Result, members
from .._runtime.signals import Signal, TaskSignal, blocking_signal
from .process import ProcessState, Query

_READ_SECONDS = 10.0


def get_lock(state: ProcessState, name: str) -> Result:
    """Return the response of GetLock, or its error."""
    query = _start(state, name, signal := blocking_signal())
    signal.wait()
    return query.result


async def get_lock_async(state: ProcessState, name: str) -> Result:
    """Like `get_lock`, without blocking the event loop."""
    query = _start(state, name, signal := TaskSignal())
    await signal.future
    return query.result


def _start(state: ProcessState, name: str, signal: Signal) -> Query:
    query = Query("GetLock", members(lock=name, queueLimit=1), None, signal)
    state.worker.post(state.query, query, _READ_SECONDS)
    return query
