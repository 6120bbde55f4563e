"""One session: its opening, renewal, lanes and end."""

import asyncio
import contextlib
import heapq
import secrets
from collections.abc import Callable

from ._addresses import Address
from ._lease import RELEASED, Hold, Lease, Loss
from ._replies import Message, Misconfigured, Retry, SessionLost
from ._runtime import Runtime, logger
from ._settings import Settings
from ._time import backoff, now
from ._transport import Transport
from .errors import Denied, HoldfastError, Unavailable

_OPEN_SECONDS = 5.0


class Lanes:
    """Hands out request IDs. A lane carries one unsettled request at a time."""

    def __init__(self) -> None:
        self._last: list[int] = []
        self._free: list[int] = []

    @property
    def all_free(self) -> bool:
        """Whether every request is settled."""
        return len(self._free) == len(self._last)

    def take(self) -> Message:
        """Return the next ID of the lowest free lane."""
        if not self._free:
            self._free.append(len(self._last))
            self._last.append(0)
        lane = heapq.heappop(self._free)
        self._last[lane] += 1
        return {"lane": lane, "n": str(self._last[lane])}

    def free(self, request: Message) -> None:
        """Allow the reuse of a lane whose request has its final answer."""
        heapq.heappush(self._free, request["lane"])


class Session:
    """Opens at once, and ends when it is idle, lost or closed.

    Apart from `lease` and `runtime`, it is used on the private loop only.
    """

    def __init__(
        self, settings: Settings, runtime: Runtime, transport: Transport
    ) -> None:
        self.settings = settings
        self.runtime = runtime
        self.transport = transport
        self.lease = Lease(
            settings.ttl - settings.margin, lambda: runtime.call(self._on_end)
        )
        self.lanes = Lanes()
        self.ref: Message = {}  # the ID and secret, once the session is open
        self.failure: HoldfastError | None = None  # of the last attempt to open
        self.releases: set[asyncio.Task[None]] = set()
        # Called when the session opens or ends, and when waits must be resent.
        self.wakers: set[Callable[[], None]] = set()
        self._users = 0
        self._idle_timer: asyncio.TimerHandle | None = None
        self._ended = asyncio.Event()
        self._calls: set[asyncio.Timeout] = set()
        self.task = runtime.spawn(self._run())

    def retain(self) -> None:
        """Keep the session open for a request, a hold or a cancellation."""
        self._users += 1
        if self._idle_timer:
            self._idle_timer.cancel()
            self._idle_timer = None

    def discharge(self) -> None:
        """Undo `retain`."""
        self._users -= 1
        if self._users == 0:
            self._idle_timer = asyncio.get_running_loop().call_later(
                self.settings.interval, self.lease.end, Loss("closed")
            )

    async def call(self, method: str, fields: Message) -> Message:
        """Resend an idempotent call until it is answered or the session ends."""
        pauses = backoff(self.settings.max_backoff)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as scope:
                self._calls.add(scope)
                try:
                    while self.lease.remaining():
                        try:
                            message = {"session": self.ref, **fields}
                            return await self.transport.call(method, message)
                        except Retry:
                            await asyncio.sleep(next(pauses))
                        except SessionLost:
                            self.lease.end(Loss("session-ended"))
                finally:
                    self._calls.discard(scope)
        raise SessionLost("the session has ended")

    def cancel(self, request: Message) -> asyncio.Task[None]:
        """Withdraw a request. Its lane stays taken until that is confirmed."""

        async def run() -> None:
            await self._insist("Cancel", {"request": request})
            self.lanes.free(request)
            self.discharge()

        self.retain()
        return self.runtime.spawn(run())

    async def release(self, holds: list[Hold], failed: bool, started: bool) -> None:
        """Release the holds, and leave it to the background if that takes long.

        Unless the work has `started`, a period or a key is refunded first.
        """

        async def run(hold: Hold) -> None:
            if not started and hold.want.fields.keys() & {"oncePerMs", "onceFor"}:
                with contextlib.suppress(HoldfastError):
                    await self.call("RefundPeriod", {"token": hold.token})
            fields: Message = {"grant": hold.number}
            if failed or hold.loss is not RELEASED:
                fields["failed"] = True
            await self._insist("Release", fields)
            self.lease.remove(hold)
            self.discharge()

        tasks = [self.runtime.spawn(run(hold)) for hold in holds]
        for task in tasks:
            self.releases.add(task)
            task.add_done_callback(self.releases.discard)
        if tasks:
            await asyncio.wait(tasks, timeout=self.settings.patience)

    async def _insist(self, method: str, fields: Message) -> None:
        """Repeat a call that frees something, whatever the error.

        Giving up would leave the lock taken for as long as the session lives.
        """
        pauses = backoff(self.settings.interval)
        while True:
            try:
                await self.call(method, fields)
                return
            except SessionLost:
                return
            except HoldfastError as error:
                if error.kind == "not-held":
                    return
            await self._pause(next(pauses))

    async def _pause(self, seconds: float) -> None:
        """Sleep, but not beyond the end of the session."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._ended.wait()

    def _wake(self) -> None:
        for wake in list(self.wakers):
            wake()

    def _on_end(self) -> None:
        self._ended.set()
        self._wake()
        while self._calls:
            self._calls.pop().reschedule(0)

    async def _run(self) -> None:
        try:
            sent = await self._open()
        except Exception as error:
            self.failure = (
                error if isinstance(error, HoldfastError) else Unavailable(repr(error))
            )
            self.lease.end(Loss("unreachable", str(error)))
            return
        self._wake()
        renewal = self.runtime.spawn(self._keep_alive(sent))
        # The loop's timers do not count suspend, so look at least once a second.
        while left := self.lease.remaining():
            await self._pause(min(left, 1))
        renewal.cancel()
        await self._end()

    async def _open(self) -> float:
        """Open the session, and return when the successful call was sent."""
        settings = self.settings
        request = {
            "secret": secrets.token_hex(32),
            "ttlMs": round(settings.ttl * 1000),
            "label": settings.label,
            "host": settings.host,
        }
        # A silent server must leave time for the others, and for one retry.
        share = max(1, _OPEN_SECONDS / (len(settings.addresses) + 1))
        timeout = min(settings.interval, share)
        failures: dict[Address, Retry] = {}
        budget = _OPEN_SECONDS
        pauses = backoff(settings.max_backoff)
        while budget > 0 and not self.lease.loss:
            sent, address = now(), self.transport.address
            try:
                reply = await self.transport.renew("OpenSession", request, timeout)
                if "sessionId" not in reply:
                    raise Unavailable(f"{address} is not a Holdfast server")
                self.ref = {"id": reply["sessionId"], "secret": request["secret"]}
                self.failure = None
                self.lease.renew(sent, reply)
                return sent
            except SessionLost:
                request["secret"] = secrets.token_hex(32)
            except Retry as error:
                failures[address] = error
                causes = "; ".join(map(str, failures.values()))
                self.failure = Unavailable(f"no server is available: {causes}")
                lasting = [e for e in failures.values() if isinstance(e, Misconfigured)]
                if len(lasting) == len(settings.addresses):
                    kind = Denied if any(e.denied for e in lasting) else Unavailable
                    raise kind(causes) from error
            pause = next(pauses)
            budget -= min(now() - sent, timeout) + pause  # a stall does not count
            await asyncio.sleep(pause)
        raise self.failure or Unavailable("no session could be opened in time")

    async def _keep_alive(self, sent: float) -> None:
        """Renew the lease. Return when it has ended."""
        interval, message = self.settings.interval, {"session": self.ref}
        server: Address | None = self.transport.address
        pauses = backoff(self.settings.max_backoff)
        pause = sent + interval - now()
        while True:
            await self._pause(pause)
            if not self.lease.remaining():
                return
            sent, address = now(), self.transport.address
            try:
                reply = await self.transport.renew("KeepAlive", message, interval)
            except SessionLost:
                self.lease.end(Loss("session-ended"))
                return
            except HoldfastError as error:
                self.lease.renewal_failed(error)
                server, pause = None, next(pauses)
                continue
            self.lease.renew(sent, reply)
            if self.lanes.all_free:
                self.lease.forget_early_revocations()
            if address != server:
                # The previous server may be frozen with a grant's response.
                self._wake()
            server, pause = address, sent + interval - now()
            pauses = backoff(self.settings.max_backoff)

    async def _end(self) -> None:
        """Tell the service, so that others need not wait for the TTL."""
        cause = self.lease.loss.cause if self.lease.loss else "closed"
        if cause == "session-ended":
            return
        if cause != "closed":
            await asyncio.sleep(self.settings.margin)  # the work is still stopping
            if any("lockDelayMs" in hold.want.fields for hold in self.lease.holds()):
                return  # an expiry starts the lock-delay; EndSession would skip it
        pauses = backoff(self.settings.max_backoff)
        try:
            async with asyncio.timeout(self.settings.ttl):
                while True:
                    try:
                        await self.transport.call("EndSession", {"session": self.ref})
                        return
                    except Retry:
                        await asyncio.sleep(next(pauses))
        except (TimeoutError, HoldfastError) as error:
            logger.debug("the session is left to expire: %r", error)
