"""The runner's environment, commands and answers."""

import json
import os
import sys
from typing import Any

import holdfast

Message = dict[str, Any]

URLS: dict[str, str] = json.loads(os.environ["ORMTEST_DATABASES"])


class ApplicationError(Exception):
    """The error of the step "fail"."""


def idle_of(command: Message) -> float | None:
    return float(command.get("idleMs", 0)) / 1000 or None


def read() -> Message | None:
    line = sys.stdin.readline()
    return json.loads(line) if line else None


def write(message: Message) -> None:
    print(json.dumps(message), flush=True)


def pause() -> None:
    write({"paused": True})
    read()


def describe(error: Exception) -> Message:
    """Return the answer to a command that has failed."""
    texts = []
    cause: BaseException | None = error
    while cause:
        texts.append(f"{type(cause).__name__}: {cause}")
        cause = cause.__cause__
    return {"error": {"kind": _kind(error), "message": "; ".join(texts)}}


def _kind(error: Exception) -> str:
    if isinstance(error, holdfast.Refused):
        return error.kind
    kinds = {
        holdfast.Invalid: "usage",
        holdfast.OutcomeUnknown: "unknown",
        holdfast.LockLost: "lost",
        ApplicationError: "application",
    }
    return next((kinds[c] for c in kinds if isinstance(error, c)), "other")
