"""The state of a hold that was taken inside Django's `atomic()`."""

from collections.abc import Callable


class Kept:
    """A hold ends once its handle has been released, and its transactions have ended.

    Two threads may end those at the same time. Each makes its own change before it
    looks at the other's, so at least one releases the hold, which may be repeated.
    """

    def __init__(self) -> None:
        self.connections: set[object] = set()  # whose transactions keep the hold
        # A weak reference to the program's handle, or None after its release.
        self.handle: Callable[[], object] | None = None
        self.has_failed = False
        self.was_rolled_back = False

    def leave(self, handle: object, failed: bool) -> bool:
        """Note the release of a handle. Return whether the hold must stay."""
        if self.is_lent_to(handle):
            self.has_failed |= failed
            self.handle = None
        return bool(self.handle or self.connections)

    def is_lent_to(self, handle: object) -> bool:
        """Report whether that is the current handle, and not an earlier one."""
        current = self.handle
        return current is not None and current() is handle

    def is_over(self) -> bool:
        """Report whether nothing needs the hold any more."""
        handle = self.handle
        if self.connections:
            return False
        # A rollback discards `on_commit(grant.release)`, and with it the grant.
        return handle is None or (self.was_rolled_back and handle() is None)
