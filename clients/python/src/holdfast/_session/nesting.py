"""Notices a caller that waits for its own lock. It runs on the caller's thread."""

import asyncio
import math

from .._runtime.callbacks import warn
from .._runtime.native import is_only_thread
from .._runtime.scope import Requester, Stack
from ..errors import HeldByYou
from .lease import DROPPED, Hold, Terms

REVIEW_SECONDS = 2.0


def is_nested(want: Terms, holds: list[Hold], caller: Requester) -> bool:
    """Report whether it is certain that the caller keeps all permits while it waits.

    Raise `HeldByYou` instead, unless it can share the lock with itself.
    """
    stack = Stack(blocks_thread=not caller.task_id)
    if not stack.blocks_process:
        holds = [hold for hold in holds if hold.loss() is not DROPPED]
    own = [hold for hold in holds if stack.encloses(hold.scope, certainly=True)]
    if len(own) < want.fields.get("limit", 1):
        return False
    if not _can_share(want, own):
        raise _held_by_you(want)
    return True


def review(want: Terms, holds: list[Hold], caller: Requester, wait: float) -> None:
    """Report a long wait for holds that the same thread or task has acquired."""
    # This comes first, because another thread can release a hold and then end.
    is_alone = is_only_thread()
    if is_alone and caller.task_id:
        is_alone = holds[0].requester == caller and len(asyncio.all_tasks()) == 1
    holds = [hold for hold in holds if hold.is_in_use() and not hold.lease.loss()]
    if len(holds) < want.fields.get("limit", 1):
        return
    if is_alone and wait == math.inf and not _can_share(want, holds):
        raise _held_by_you(want)
    if not holds[0].nesting_logged and holds[0].loss() is not DROPPED:
        holds[0].nesting_logged = True
        warn(
            f"lock {want.name!r} is awaited by the thread or task that acquired it, "
            "which waits for itself unless other code releases it: "
            "locks are not reentrant"
        )


def _can_share(want: Terms, holds: list[Hold]) -> bool:
    return "shared" in want.fields and all("shared" in h.want.fields for h in holds)


def _held_by_you(want: Terms) -> HeldByYou:
    error = HeldByYou(
        f"lock {want.name!r} is already held by the code that is asking for it: "
        "locks are not reentrant"
    )
    error.lock = want.name
    return error
