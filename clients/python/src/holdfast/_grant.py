"""The handles that callers get: `Grant`, and `LockSet` with its members."""

import asyncio
import concurrent.futures
import functools
import math
import threading
import warnings
from collections.abc import Callable, Iterator

from . import names
from ._lease import RELEASED, Hold, Loss
from ._replies import SessionLost
from ._runtime import await_cleanup
from ._session import Session
from ._settings import check_text
from ._time import Duration, now, seconds
from ._want import check_function
from .errors import HoldfastError, Invalid, LockLost, Unavailable


class Held:
    """The queries that a lock and a lock set share. Any thread may use them."""

    def __init__(self, session: Session, holds: list[Hold]) -> None:
        self._session = session
        self._lease = session.lease
        self._holds = holds

    def check(self) -> None:
        """Raise `LockLost` if the work must stop. It makes no network call."""
        if error := self._ended():
            raise error

    def remaining(self) -> float:
        """Return the seconds for which the lease is certain, or 0 after a loss."""
        left = self._lease.remaining()  # first, as a renewal may bring a revocation
        return 0.0 if self._ended() else left

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Block until the lock is lost, and return True.

        Return False after `timeout`, or if the lock is released.
        """
        deadline = math.inf
        if timeout is not None:
            deadline = now() + seconds("timeout", timeout, 0, math.inf)
        if not self._ended():
            ended = threading.Event()
            self._lease.watch(self._holds, ended.set)
            try:
                while not ended.is_set() and (left := deadline - now()) > 0:
                    ended.wait(min(left, threading.TIMEOUT_MAX))
            finally:
                self._lease.unwatch(self._holds, ended.set)
        return self._lost() is not None

    def on_lost(self, callback: Callable[[LockLost], object]) -> None:
        """Call `callback(error)` once, on another thread, if the lock is lost."""
        check_function("callback", callback)
        first = threading.Lock()

        def once(error: LockLost) -> None:
            if first.acquire(blocking=False):
                callback(error)

        for hold in self._holds:
            self._lease.on_lost(hold, once)

    def _ended(self) -> LockLost | None:
        """Return the error for a loss, or else for a release."""
        if self._lease.inherited:
            return Loss("forked").error(self._holds[0].want.name)
        self._lease.remaining()
        ended = [(hold.loss, hold.want.name) for hold in self._holds if hold.loss]
        if not ended:
            return None
        loss, name = min(ended, key=lambda entry: entry[0] is RELEASED)
        return loss.error(name)

    def _lost(self) -> LockLost | None:
        error = self._ended()
        return error if error and error.cause != "released" else None

    def __reduce__(self) -> str:
        raise TypeError("a grant cannot be copied or pickled: pass its token instead")


class Releasable(Held):
    """Owns its holds, and gives them up if it is garbage-collected."""

    _release: concurrent.futures.Future[None] | None = None

    def release(self, *, failed: bool = False) -> None:
        """Release the lock. Call it only after the work has stopped.

        It may be repeated, and also succeeds after a loss: call `check` first
        to learn of one. If the service does not answer within two call
        timeouts, the release continues in the background. `failed` lets a run
        with `retry_failed` be repeated.
        """
        if future := self._begin_release(failed):
            await_cleanup(future, self._session.settings.patience)

    async def release_async(self, *, failed: bool = False) -> None:
        """Like `release`. The release completes even if the task is cancelled."""
        if future := self._begin_release(failed):
            await asyncio.wrap_future(future)

    def _begin_release(self, failed: bool) -> concurrent.futures.Future[None] | None:
        if self._lease.inherited:
            return None
        if self._release is None:
            # The job comes first and ends the holds itself, so that a
            # KeyboardInterrupt cannot leave them ended but never released.
            work = functools.partial(_release, self._session, self._holds, failed)
            self._release = self._session.runtime.submit(work)
            self._lease.remaining()
            self._lease.lose(self._holds, RELEASED)
        return self._release

    def __del__(self) -> None:
        session, holds = self._session, self._holds
        if self._release or self._lease.inherited:
            return
        if not self._lease.loss:
            session.runtime.call(functools.partial(_drop, session, holds))
            message = f"{self!r} was garbage-collected without a release"
            warnings.warn(message, ResourceWarning, stacklevel=2)


class Member(Held):
    """One held lock, with its fencing token."""

    # The set that a member belongs to, which must live as long as the member.
    _set: "LockSet | None" = None

    @property
    def name(self) -> str:
        """The lock's name."""
        return self._holds[0].want.name

    @property
    def token(self) -> str:
        """The fencing token. Pass it unchanged to the resource's gate."""
        return self._holds[0].token

    @property
    def headers(self) -> dict[str, str]:
        """The header that carries the token to an HTTP gate."""
        return {"Fencing-Token": self.token}

    @property
    def contended(self) -> bool:
        """Whether others were waiting for the lock at the last keepalive."""
        return not self._ended() and self._holds[0].number in self._lease.contended

    def idempotency_key(self, operation: str) -> str:
        """Return a key for `operation` that is the same for every holder."""
        if isinstance(operation, str) and self.token in operation:
            raise Invalid(
                "operation contains the fencing token: "
                "use a name that is the same for every holder"
            )
        return names.idempotency_key(self.name, operation)

    def sign(self, audience: str = "") -> str:
        """Return a signed token for the gate named `audience`. This call blocks."""
        check_text("audience", audience)
        self.check()
        session, fields = self._session, {"token": self.token, "audience": audience}

        async def call() -> str:
            try:
                async with asyncio.timeout(session.settings.ttl):
                    return str((await session.call("SignToken", fields))["sequencer"])
            except TimeoutError:
                raise Unavailable("the token was not signed in time") from None

        try:
            return session.runtime.submit(call).result()
        except HoldfastError as error:
            if error.kind == "not-held":
                self._lease.lose(self._holds, Loss("revoked"))
            if isinstance(error, SessionLost) or error.kind == "not-held":
                self.check()
            raise

    def __repr__(self) -> str:
        return f"<holdfast.{type(self).__name__} of {self.name!r}>"


class Grant(Member, Releasable):
    """One acquisition of a lock."""


class LockSet(Releasable):
    """Several locks that are held and released together.

    Index it by name, or iterate over its members in the order of acquisition.
    Losing one member is a loss of the set, but frees none of the others.
    """

    def __init__(self, session: Session, holds: list[Hold]) -> None:
        super().__init__(session, holds)
        self._by_name = {hold.want.name: hold for hold in holds}

    def __getitem__(self, name: str) -> Member:
        member = Member(self._session, [self._by_name[name]])
        member._set = self
        return member

    def __contains__(self, name: object) -> bool:
        return name in self._by_name

    def __iter__(self) -> Iterator[Member]:
        return (self[name] for name in self._by_name)

    def __len__(self) -> int:
        return len(self._holds)

    def __repr__(self) -> str:
        return f"<holdfast.LockSet of {list(self._by_name)!r:.200}>"


async def _release(session: Session, holds: list[Hold], failed: bool) -> None:
    await session.release(session.lease.begin_release(holds), failed, started=True)


def _drop(session: Session, holds: list[Hold]) -> None:
    """Release after one TTL, which gives work that still runs time to end.

    The service skips the lock-delay after a release, so that passes here too.
    """
    session.lease.lose(holds, Loss("dropped"))
    delay = max(hold.want.fields.get("lockDelayMs", 0) for hold in holds) / 1000
    asyncio.get_running_loop().call_later(
        session.settings.ttl + delay,
        lambda: session.runtime.spawn(_release(session, holds, failed=True)),
    )
