"""Explains a long wait for a run, on the worker thread."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from .._rpc.transport import Call, Result, members
from .._runtime.callbacks import warn
from ..errors import HoldfastError

if TYPE_CHECKING:
    from .session import Session

SECONDS = 10.0


def report(
    session: "Session", lock: str, key: str, is_waiting: Callable[[], bool]
) -> None:
    """Log the holder if it runs `key`, since the caller may have expected a skip."""

    def answered(result: Result) -> None:
        if isinstance(result, HoldfastError) or not is_waiting():
            return
        for run in result.get("lock", {}).get("runs", []):
            if run["key"] == key and run["outcome"] == "running":
                warn(
                    f"waiting for the outcome of key {key!r} of lock {lock!r}, held by "
                    f"{run.get('label', '')!r} on {run.get('host', '')!r}, to take "
                    "over if it fails; to skip a running key, pass wait=0, or "
                    "skip_running=True instead of retry_failed"
                )

    session.send(Call("GetLock", members(lock=lock, queueLimit=1), answered))
