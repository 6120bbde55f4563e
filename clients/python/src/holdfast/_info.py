"""What the service reports about a lock."""

import base64
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Holder:
    """A holder of a lock. `held_for` is the time since its grant, in seconds."""

    label: str
    host: str
    token: str
    token_number: int
    shared: bool
    held_for: float


@dataclass(frozen=True)
class LockInfo:
    """The state of a lock at one moment. It may have changed since.

    `opens_in` is the time for which a period or a lock-delay keeps it closed.
    """

    name: str
    holders: tuple[Holder, ...] = ()
    value: bytes | None = None
    waiters: int = 0
    opens_in: float = 0.0

    @property
    def holder(self) -> Holder | None:
        """The first holder, or None if there is none."""
        return self.holders[0] if self.holders else None


@dataclass(frozen=True)
class Run:
    """The latest attempt at a `once_for` key.

    `outcome` is "running", "succeeded", "failed" or "lost". `label` and `host` are
    empty for an old run.
    """

    key: str
    outcome: str
    attempts: int
    label: str
    host: str


def run_of(message: dict[str, Any]) -> Run:
    """Convert the API's Run."""
    return Run(
        key=message.get("key", ""),
        outcome=message.get("outcome", ""),
        attempts=message.get("attempts", 0),
        label=message.get("label", ""),
        host=message.get("host", ""),
    )


def holder_of(message: dict[str, Any]) -> Holder:
    """Convert the API's Holder."""
    token = message.get("token", "")
    return Holder(
        label=message.get("label", ""),
        host=message.get("host", ""),
        token=token,
        token_number=int(token.partition("@")[0] or 0),
        shared=message.get("shared", False),
        held_for=int(message.get("heldMs", 0)) / 1000,
    )


def lock_info_of(name: str, message: dict[str, Any]) -> LockInfo:
    """Convert the API's Lock."""
    return LockInfo(
        name=name,
        holders=tuple(map(holder_of, message.get("holders", ()))),
        value=base64.b64decode(message["value"]) if "value" in message else None,
        waiters=message.get("waiters", 0),
        opens_in=int(message.get("opensInMs", 0)) / 1000,
    )
