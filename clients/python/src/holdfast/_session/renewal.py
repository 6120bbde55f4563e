"""Opens a session and keeps it alive, on a thread and a connection of its own."""

import os
from collections.abc import Callable

from .._config.settings import Settings, default_label
from .._rpc.replies import (
    Installing,
    Message,
    Misconfigured,
    NoAnswer,
    Retry,
    SessionLost,
    Standby,
    Superseded,
)
from .._rpc.transport import Caller, Result, encode
from .._runtime.native import SimpleQueue, take
from .._runtime.time import Backoff, now
from ..errors import Denied, HoldfastError, Unavailable
from .lease import CLOSED, RESTORED, SESSION_ENDED, Lease

_OPEN_SECONDS = 5.0


class Renewal:
    """Shares only the lease with the application, and waits for no other thread."""

    def __init__(
        self,
        settings: Settings,
        caller: Caller,
        lease: Lease,
        on_open: Callable[[Result], None],
        on_loss: Callable[[], None],
    ) -> None:
        self.failure: HoldfastError | None = None  # of the last attempt to open
        self.met_standby = False  # in that attempt
        self.met_installer = False  # in that attempt
        self._settings = settings
        self._caller = caller
        self._lease = lease
        self._on_open = on_open
        self._on_loss = on_loss
        self._wakeups: SimpleQueue[bool] = SimpleQueue()
        self._timeouts = 0

    def run(self) -> None:
        """Open the session, and renew it until the lease has ended."""
        try:
            session, sent = self._open()
        except Exception as error:
            failure = error if isinstance(error, HoldfastError) else None
            if self._lease.loss() is None:
                self._on_open(failure or Unavailable(repr(error)))
        else:
            self._on_open(session)
            self._keep_alive(encode({"session": session}), sent)
        finally:
            self._caller.close()

    def renew_now(self) -> None:
        """Send a keepalive early, as a new leader expects."""
        self._wakeups.put(True)

    def stop(self) -> None:
        """Interrupt the thread, after the end of the lease."""
        self._caller.close()
        self._wakeups.put(True)

    def _open(self) -> tuple[Message, float]:
        """Return the session's ID and secret, and when the successful call left."""
        settings = self._settings
        request = {
            "secret": os.urandom(32).hex(),
            "ttlMs": round(settings.ttl * 1000),
            "label": settings.label or default_label(),
            "host": settings.host,
        }
        budget, misconfigured = _OPEN_SECONDS, 0
        pauses = Backoff(settings.max_backoff)
        while budget > 0 and self._lease.loss() is None:
            sent, weight = now(), 1.0
            try:
                reply = self._call("OpenSession", encode(request))
                self._lease.renew(sent, reply)
                return {"id": reply["sessionId"], "secret": request["secret"]}, sent
            except SessionLost:
                request["secret"] = os.urandom(32).hex()
            except Retry as error:
                self.failure = Unavailable(f"no server is available: {error}")
                self.met_standby = isinstance(error, Standby)
                self.met_installer = isinstance(error, Installing)
                if isinstance(error, NoAnswer):
                    # A server that is reached, but slow, gets a whole TTL.
                    weight = min(_OPEN_SECONDS / settings.ttl, 1)
                if isinstance(error, Misconfigured):
                    misconfigured += 1
                    if misconfigured >= len(settings.addresses):
                        raise (Denied if error.denied else Unavailable)(str(error))
            pause = pauses.next_pause()
            budget -= (now() - sent + pause) * weight
            self._sleep_until(now() + pause)
        raise self.failure or Unavailable("no session could be opened in time")

    def _keep_alive(self, body: str, sent: float) -> None:
        settings, lease = self._settings, self._lease
        pauses = Backoff(settings.max_backoff)
        due = sent + settings.interval
        while self._sleep_until(due):
            sent = now()
            try:
                lease.renew(sent, self._call("KeepAlive", body))
            except SessionLost:
                lease.end(SESSION_ENDED)
            except Superseded:
                lease.end(RESTORED)
            except Exception as error:
                lease.failure = str(error)
                due = now() + pauses.next_pause()
            else:
                if lease.revoked:
                    self._on_loss()
                due = sent + settings.interval
                pauses = Backoff(settings.max_backoff)
        if lease.loss() is not CLOSED:
            self._on_loss()  # after a suspend, the worker's timers are late

    def _call(self, method: str, body: str) -> Message:
        """Make one attempt. Its timeout grows while answers take that long."""
        timeout, sent = self._settings.call_timeout(self._timeouts), now()
        try:
            reply = self._caller.call(method, body, timeout)
        except NoAnswer:
            self._timeouts += 1
            raise
        if now() - sent < self._settings.call_timeout(0) / 2:
            self._timeouts = 0
        return reply

    def _sleep_until(self, time: float) -> bool:
        """Return whether the lease still lasts."""
        while self._lease.loss() is None and (left := time - now()) > 0:
            # The queue's timeout does not count suspend, so look once a second.
            if take(self._wakeups, min(left, 1)):
                break
        return self._lease.loss() is None
