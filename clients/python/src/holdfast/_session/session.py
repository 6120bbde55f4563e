"""One session: its holds, their release, and its end."""

from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from .._config.settings import Settings
from .._rpc.replies import Message
from .._rpc.transport import (
    Call,
    Channel,
    Lender,
    LentConnection,
    Result,
    Slot,
    Transport,
    members,
)
from .._runtime.callbacks import warn
from .._runtime.scope import Stack
from .._runtime.signals import Signal
from .._runtime.time import now
from .._runtime.worker import TICK_SECONDS, Worker
from ..errors import HoldfastError, Unavailable
from .cleanup import Release, ReleaseWait
from .closing import Closing
from .holds import Holds
from .lanes import Lanes
from .lease import CLOSED, RELEASED, SESSION_ENDED, Hold, Lease, Loss
from .renewal import Renewal
from .shortcut import Shortcut

if TYPE_CHECKING:
    from .ask import Ask
    from .request import Request


class Session:
    """Opens at once, and ends when it is idle, lost or closed.

    Its methods run on the worker thread. Callers only read `holds`.
    """

    def __init__(
        self, settings: Settings, worker: Worker, transport: Transport
    ) -> None:
        self.settings = settings
        self.worker = worker
        self.lease = Lease(settings.ttl - settings.margin)
        self.lanes = Lanes()
        self.spare_lanes: list[tuple[int, str]] = []  # taken for shortcuts and loans
        self.waits = 0  # asks that the service may have queued
        self.without_lane: "OrderedDict[Ask, None]" = OrderedDict()
        self.requests: "dict[Request, None]" = {}  # in the order of their arrival
        self.holds = Holds()  # those not being released
        self.is_open = False
        self.has_ended = False  # whether the end of the lease has been handled
        self.finished = False  # whether nothing is left to tell the service
        self.failure: HoldfastError | None = None  # why it could not be opened
        self.has_warned = False  # whether a request has logged that
        self._transport = transport
        self._channel: Channel | None = None
        self._lender: Lender | None = None  # the channel, if it is one
        self._releases: dict[Hold, list[ReleaseWait]] = {}
        self._cleanups = 0  # releases and withdrawals that are under way
        self._when_settled: list[Callable[[], None]] = []
        # The releases that carry an outcome, and whether it is a success.
        self._outcomes: dict[Hold, bool] = {}
        self._closing: Closing | None = None
        self._used_at = now()
        self._renewal = Renewal(
            settings,
            transport.caller(),
            self.lease,
            lambda result: worker.post(self._opened, result),
            lambda: worker.post(self.check),
        )
        try:
            worker.start_helper(self._renewal.run)
        except RuntimeError as error:
            worker.post(self._opened, Unavailable(f"no thread can be started: {error}"))

    def opening_failure(self, earlier: HoldfastError | None = None) -> HoldfastError:
        """Describe why the session is not open, or else why an `earlier` one failed."""
        error = self.failure or self._renewal.failure or earlier
        if error is None:
            servers = ", ".join(map(str, self.settings.addresses))
            service = servers or self.settings.engine
            error = Unavailable(f"{service} did not answer within the wait")
        if isinstance(error, Unavailable):
            return Unavailable(str(error))
        own = type(error)(*error.args)  # several callers may share the failure
        vars(own).update(vars(error))
        return own

    def may_open_later(self) -> bool:
        """Report whether the opening failed for lack of a server, not for a mistake."""
        return self.failure is self._renewal.failure

    def met_standby(self) -> bool:
        """Report whether the opening failed because the database is a standby."""
        return self._renewal.met_standby

    def met_installer(self) -> bool:
        """Report whether the opening failed because the engine is being installed."""
        return self._renewal.met_installer

    def send(self, call: Call) -> None:
        """Start a call. It gets no result if the session ends first."""
        if self._channel and not self.has_ended:
            self._channel.send(call)

    def forget(self, call: Call) -> None:
        """Stop resending a call."""
        if self._channel and not self.has_ended:
            self._channel.forget(call)

    def make_shortcut(self) -> Shortcut | None:
        """Reserve what a caller needs to send one call itself."""
        if self.has_ended or self._channel is None or self.lanes.exhausted:
            return None
        if slot := self._channel.reserve():
            return Shortcut(self, slot, self.take_spare_lane())
        return None

    def lend_connection(self) -> LentConnection | None:
        """Leave the connection to callers, if it is idle and a lane is free."""
        if self.has_ended or self._lender is None or self.lanes.exhausted:
            return None
        return self._lender.lend()

    def take_spare_lane(self) -> tuple[int, str]:
        """Return a lane with an unused request ID."""
        return self.spare_lanes.pop() if self.spare_lanes else self.lanes.take()

    def adopt(self, acquired: Iterable[Hold], released: Iterable[Hold]) -> None:
        """Record the calls that callers have completed on the lent connection."""
        self._used_at = now()
        for hold in released:
            self.holds.remove(hold)
        for hold in acquired:
            self.holds.add(hold)

    def add_hold(self, hold: Hold, grant: Message) -> None:
        """Record a new grant."""
        self.holds.add(hold)
        if (keys := grant.get("forgottenEarly")) and "rememberMs" in hold.want.fields:
            warn(
                f'lock "{hold.want.name}" has forgotten {keys} keys early, '
                "because it has too many: they can run again"
            )

    def owes_success(self) -> bool:
        """Report whether a successful run is still unrecorded. Any thread may ask."""
        return any(self._outcomes.copy().values())

    def release(
        self,
        holds: list[Hold],
        failed: bool,
        started: bool,
        signal: Signal | None,
        shortcut: Shortcut | None = None,
    ) -> None:
        """Release the holds. Set `signal` when that is done, or takes too long.

        Unless the work has `started`, a period or a key is refunded first. With
        a `shortcut`, the caller has written the release of its only hold.
        """
        slot = None
        if shortcut:
            shortcut.return_lane()
            slot = shortcut.slot
        wait = ReleaseWait(self, holds, started, signal) if signal else None
        for hold in holds:
            hold.give_up()
        self.announce(holds)
        for hold in holds:
            self._release(hold, failed, started, slot)
            if wait and hold in self._releases:
                self._releases[hold].append(wait)
            elif wait:
                wait.count_one()
        if self._closing:
            self._closing.forget(holds)

    def released(self, hold: Hold, reply: Message) -> None:
        """Handle the service's confirmation of a release."""
        self._outcomes.pop(hold, None)
        if reply.get("ended"):
            hold.correct(Loss("revoked"))
            self.announce([hold])
        for wait in self._releases.pop(hold):
            wait.count_one()
        self.end_cleanup()

    def give_up_outcomes(self, holds: list[Hold]) -> None:
        """Report a loss for each run whose release is still not confirmed."""
        for hold in holds:
            if hold in self._outcomes:
                hold.correct(self.lease.loss() or Loss("unreachable"))
                self.announce([hold])
                del self._outcomes[hold]

    def lose(self, holds: list[Hold], loss: Loss) -> None:
        """End the holds that are still held, and tell their listeners."""
        for hold in holds:
            hold.end(loss)
        self.announce(holds)

    def announce(self, holds: Iterable[Hold]) -> None:
        """Wake the listeners of the holds that have ended, and log the losses."""
        lost = []
        for hold in holds:
            if (loss := hold.loss()) and not hold.announced:
                hold.wake_watchers()
                if loss is RELEASED:
                    continue
                hold.announced = True
                # `close` has a warning of its own for a lock that stays held.
                if not (loss is CLOSED and self._closing and self._closing.keeps(hold)):
                    lost.append((hold.want.name, loss))
        if lost:
            name, loss = lost[0]
            more = f", and {len(lost) - 1} more" if lost[1:] else ""
            warn(f"{loss.error(name)}{more}")

    def begin_cleanup(self) -> None:
        """Count a release or a withdrawal, which keeps the session open."""
        self._cleanups += 1

    def end_cleanup(self) -> None:
        """Undo `begin_cleanup`."""
        self._cleanups -= 1
        self._used_at = now()
        while self._when_settled and self._cleanups == 0:
            self._when_settled.pop(0)()

    def when_settled(self, function: Callable[[], None]) -> None:
        """Call a function once no release or withdrawal is under way."""
        if self._cleanups and not self.has_ended:
            self._when_settled.append(function)
        else:
            function()

    def close(self, stack: Stack, grace: float, may_return: Signal) -> bool:
        """End the session after its work. Return whether the caller can wait."""
        if self.has_ended:
            self.worker.call_later(self.settings.patience, self._finish)
            return True
        self._closing = self._closing or Closing(self, self._free_locks)
        return self._closing.join(stack, grace, may_return)

    def kept_holds(self) -> list[Hold]:
        """Return the holds that have outlasted `close`. Any thread may ask."""
        return self._closing.kept if self._closing else []

    def free(self, holds: list[Hold]) -> None:
        """Release holds for `close`, unless their work may need its lock-delay."""
        for hold in holds:
            if "lockDelayMs" not in hold.want.fields:
                self._release(hold, True, True)

    def lost(self) -> None:
        """Handle the service's answer that the session is unknown."""
        for hold in self._releases:
            hold.correct(SESSION_ENDED)
        self.end(SESSION_ENDED)

    def end(self, loss: Loss) -> None:
        """End the lease, with all its holds."""
        self.lease.end(loss)
        self.check()

    def check(self) -> None:
        """Act on revocations, and on the end of the lease."""
        if self.has_ended:
            return
        if loss := self.lease.loss():
            self._on_end(loss)
        elif self.lease.revoked:
            self.announce(self.holds.all())

    def tick(self) -> None:
        """Check the lease, the channel, and whether the session is idle."""
        self.check()
        if self._channel:
            self._channel.tick()
        if self.has_ended:
            return
        if (left := self.lease.remaining()) < TICK_SECONDS:
            self.worker.call_later(left, self.check)
        if self.requests or self.holds or self._cleanups:
            self._used_at = now()
        elif now() - self._used_at > self.settings.idle:
            self.end(CLOSED)

    def quiet_seconds(self) -> float:
        """Return for how long no tick is needed, if there are no requests."""
        if self._cleanups:
            return 0.0
        left = self.lease.remaining()
        if self.holds:
            return left
        return min(left, self._used_at + self.settings.idle - now())

    def _opened(self, result: Result) -> None:
        if isinstance(result, HoldfastError):
            self.failure = result
            return self.end(Loss("unreachable", str(result)))
        if self.has_ended:
            return
        self.is_open = self._transport.in_session = True
        self._channel = self._transport.channel(result, self._renewal.renew_now)
        if isinstance(self._channel, Lender):
            self._lender = self._channel
        for request in list(self.requests):
            request.ask()

    def _release(
        self, hold: Hold, failed: bool, started: bool, slot: Slot | None = None
    ) -> None:
        if not self.holds.remove(hold):
            return
        if started and hold.carries_outcome():
            self._outcomes[hold] = not failed
        if self.has_ended:
            return self.give_up_outcomes([hold])
        self._releases[hold] = []
        self.begin_cleanup()
        release = Release(self, hold, failed)
        if started or hold.refunded or not hold.want.is_once:
            release.send(slot)
        else:
            self._refund(hold, release)

    def _refund(self, hold: Hold, release: Release) -> None:
        fields = members(token=hold.token)
        self.send(Call("RefundPeriod", fields, lambda _: release.send()))

    def _free_locks(self, stopped: set[Hold]) -> None:
        """End the session for `close`. Work that may still run keeps its lock-delay."""
        holds = self.holds.all()
        delayed = {h for h in holds if "lockDelayMs" in h.want.fields} - stopped
        for hold in holds:
            if not delayed:
                self.holds.remove(hold)  # the end of the session frees it
            elif hold not in delayed:
                self._release(hold, True, True)
        # Ending the session first would turn a successful run into a failed one.
        self.when_settled(lambda: self.end(CLOSED))
        self._limit_closing(now() + self.settings.ttl)

    def _limit_closing(self, deadline: float) -> None:
        """Wait for outcomes while the lease lasts, and briefly for everything else."""
        if self._outcomes and now() < deadline:
            self.worker.call_later(TICK_SECONDS, lambda: self._limit_closing(deadline))
        else:
            self.worker.call_later(self.settings.patience, self._finish)

    def _on_end(self, loss: Loss) -> None:
        self.has_ended = True
        self._transport.in_session = False
        self._renewal.stop()
        if self._channel:
            self._channel.forget_all()
        self.give_up_outcomes(list(self._outcomes))
        self.announce([*self.holds.all(), *self._releases])
        releases, self._releases = self._releases, {}
        for waits in releases.values():
            for wait in waits:
                wait.count_one()
        for request in list(self.requests):
            request.session_ended()
        while self._when_settled:
            self._when_settled.pop(0)()
        if loss.cause == SESSION_ENDED.cause or not self.is_open:
            self._finish()
        elif loss is CLOSED:
            self._tell_service()
        else:  # the work is still stopping
            self.worker.call_later(self.settings.margin, self._tell_service)

    def _tell_service(self) -> None:
        """End the session at the service, so that others need not wait for the TTL."""
        delayed = any("lockDelayMs" in hold.want.fields for hold in self.holds.all())
        if delayed or self._channel is None:
            return self._finish()  # an expiry starts the lock-delay; an end skips it
        self._channel.send(Call("EndSession", "", lambda _: self._finish()))
        self.worker.call_later(self.settings.ttl, self._finish)

    def _finish(self) -> None:
        self.finished = True
        if not self.has_ended:
            self.end(CLOSED)
        if channel := self._channel:
            self._channel = self._lender = None
            channel.close()
