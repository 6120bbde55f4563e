"""Acquires one lock or a set, on the private loop."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator

from ._lease import Hold, Loss, Owner
from ._process import EXITING, ProcessState
from ._replies import Message, Retry, SessionLost
from ._session import Session
from ._time import backoff, now
from ._want import Want
from .errors import Busy, Closed, HeldByYou, HoldfastError, Invalid, Limit, Unavailable

# A shorter wait would be withdrawn before even a free lock could be granted.
_MIN_WAIT_SECONDS = 0.05
_MIN_OPEN_SECONDS = 1.0
_NO_KEYS = "once_for needs cluster version 7: upgrade every member of the service"


class _Abandoned(Exception):
    """The caller has gone."""


class _OutOfTime(Exception):
    """The wait is over, and the request may still be queued."""


class Request:
    """One call of `acquire` or `lock_all`. It ends with all holds or none."""

    session: Session

    def __init__(
        self,
        state: ProcessState,
        wants: list[Want],
        wait: float,
        owner: Owner,
        blocks_thread: bool,
    ) -> None:
        self.holds: list[Hold] = []
        self._state = state
        self._settings = state.settings
        self._wants = wants
        self._wait = wait
        self._deadline = now() + wait
        self._owner = owner
        self._blocks_thread = blocks_thread
        self._abandoned = False
        self._granted = False
        self._scope: asyncio.Timeout | None = None

    async def run(self) -> None:
        """Fill `holds`, or raise and leave nothing held or queued."""
        try:
            for want in self._wants:
                await self._acquire(want)
                if want is not self._wants[-1]:
                    self.session.lease.watch(self.holds[-1:], self._wake_from_thread)
            self._granted = True
        except Exception as error:
            if isinstance(error, HoldfastError) and error.lock is None:
                error.lock = want.name
            await self._release()
            raise

    async def abandon(self) -> None:
        """Undo the request for a caller that will not use its result."""
        self._abandoned = True
        self._wake()
        if self._granted:
            await self._release()

    async def _release(self) -> None:
        if self.holds:
            holds = self.session.lease.begin_release(self.holds)
            await self.session.release(holds, failed=True, started=False)

    async def _acquire(self, want: Want) -> None:
        """Add one hold. If the session is lost meanwhile, ask again in a new one."""
        pauses = backoff(self._settings.max_backoff)
        while True:
            self._check_caller()
            if not self.holds:
                self.session = self._state.session()
            session = self.session
            session.retain()
            session.wakers.add(self._wake)
            try:
                await self._await_opening()
                if await self._ask(want):
                    return self._check_caller()
            except SessionLost:
                if session.lease.loss is EXITING:
                    await asyncio.Event().wait()  # only a daemon thread can be waiting
            finally:
                session.wakers.discard(self._wake)
                session.discharge()
            async with self._interruptible(next(pauses)):
                await asyncio.Event().wait()

    async def _await_opening(self) -> None:
        session = self.session
        if session.ref:
            return
        give_up = math.inf
        if self._wait:
            give_up = max(self._deadline, now() + _MIN_OPEN_SECONDS)
        while not session.ref:
            self._check_caller()
            if session.lease.loss and (self._state.closed or not session.failure):
                raise SessionLost()
            if session.lease.loss or now() >= give_up:
                error = session.failure or Unavailable(
                    f"{session.transport.address} did not answer within the wait"
                )
                # Several callers may share the failure, so each gets a copy.
                raise type(error)(*error.args) from error.__cause__
            async with self._interruptible(give_up - now()):
                await asyncio.Event().wait()

    async def _ask(self, want: Want) -> bool:
        """Make one request. Return False if its grant had already ended."""
        session = self.session
        may_wait = now() < self._deadline and not self._would_deadlock(want)
        waits = may_wait and self._state.waits < self._settings.max_waits
        request = session.lanes.take()
        message: Message = {"session": session.ref, "request": request, **want.fields}
        if waits:
            # The server's own timer would die with the connection.
            message["waitForever"] = True
        self._state.waits += waits
        try:
            reply = await self._send(message, waits)
            key = want.fields.get("onceFor")
            if key and not reply.get("ended") and reply["grant"].get("onceFor") != key:
                raise Invalid(_NO_KEYS)  # an older leader has ignored the key
        except (Busy, Closed) as error:
            session.lanes.free(request)
            if may_wait and not waits and isinstance(error, Busy):
                raise Limit(
                    f"cannot wait for lock {want.name!r}: this client already has "
                    f"{self._settings.max_waits} waits; raise max_waits"
                ) from error
            raise
        except _OutOfTime:
            await self._withdraw(request, want)
            raise Busy(
                f"lock {want.name!r} was not granted within {self._wait:g} s"
            ) from None
        except Exception as error:
            session.cancel(request)  # an earlier attempt may have been queued
            if isinstance(error, Invalid) and 'unknown field "onceFor"' in str(error):
                raise Invalid(_NO_KEYS) from error
            raise
        finally:
            self._state.waits -= waits
        session.lanes.free(request)
        if reply.get("ended"):
            return False
        grant = reply["grant"]
        hold = Hold(want, self._owner, grant["number"], grant["token"])
        if not session.lease.add(hold):
            raise SessionLost()
        session.retain()
        self.holds.append(hold)
        return True

    async def _send(self, message: Message, waits: bool) -> Message:
        """Resend an acquire, unchanged, until it is answered."""
        session, settings = self.session, self._settings
        send = session.transport.wait if waits else session.transport.call
        least = _MIN_WAIT_SECONDS if waits else settings.interval
        deadline = max(self._deadline, now() + least) if self._wait else math.inf
        pauses = backoff(settings.max_backoff)
        failure: Retry | None = None
        failing_since = math.inf
        while True:
            self._check_caller()
            if not session.lease.remaining():
                raise SessionLost()
            if failure and now() >= min(deadline, failing_since + settings.ttl):
                raise Unavailable(f"acquire {message['lock']!r}: {failure}")
            if (sent := now()) >= deadline:
                raise _OutOfTime()
            previous, failure = failure, None
            async with self._interruptible(min(deadline - sent, settings.ttl)):
                try:
                    return await send("Acquire", message)
                except SessionLost:
                    session.lease.end(Loss("session-ended"))
                    raise
                except Retry as error:
                    if not previous or waits and now() - sent > settings.interval:
                        failing_since = now()
                    failure = error
                    await asyncio.sleep(next(pauses))

    async def _withdraw(self, request: Message, want: Want) -> None:
        cancellation = self.session.cancel(request)
        await asyncio.wait([cancellation], timeout=self._settings.patience)
        if not cancellation.done():
            raise Unavailable(
                f"acquire {want.name!r}: the service did not answer within the wait"
            )

    def _would_deadlock(self, want: Want) -> bool:
        """Report whether an endless wait could be for the caller's own hold."""
        if self._wait != math.inf:
            return False
        own = [h for h in self.session.lease.holds(want.name) if self._owns(h)]
        if len(own) < want.fields.get("limit", 1):
            return False
        if "shared" in want.fields and all("shared" in h.want.fields for h in own):
            return True  # it can join at once, but must not queue behind a writer
        raise HeldByYou(
            f"lock {want.name!r} is already held by this thread or task: "
            "locks are not reentrant"
        )

    def _owns(self, hold: Hold) -> bool:
        if hold.owner.thread is not self._owner.thread:
            return False
        return self._blocks_thread or hold.owner.task in (None, self._owner.task)

    def _check_caller(self) -> None:
        """Raise if the caller has gone, or has lost an earlier member of its set."""
        if self._abandoned:
            raise _Abandoned()
        if self.holds:
            self.session.lease.remaining()
        for hold in self.holds:
            if hold.loss:
                raise hold.loss.error(hold.want.name)

    @contextlib.asynccontextmanager
    async def _interruptible(self, seconds: float) -> AsyncIterator[None]:
        """Leave the block silently after `seconds`, or when `_wake` is called."""
        try:
            async with asyncio.timeout(min(seconds, 86400)) as self._scope:
                yield
        except TimeoutError:
            pass
        finally:
            self._scope = None

    def _wake(self) -> None:
        if self._scope and not self._scope.expired():
            self._scope.reschedule(0)

    def _wake_from_thread(self) -> None:
        if not self._granted:
            self._state.runtime.call(self._wake)
