"""The part of a client that belongs to one process."""

import asyncio
import atexit
import concurrent.futures
import weakref

from ._credentials import Contents, Rotation
from ._lease import Loss
from ._runtime import Runtime, process_identity
from ._session import Session
from ._settings import Settings
from ._transport import Transport
from .errors import Invalid

EXITING = Loss("closed", "the process is exiting")

_instances: "weakref.WeakSet[ProcessState]" = weakref.WeakSet()


class ProcessState:
    """A loop, its connections and its sessions. A forked child makes its own."""

    def __init__(self, settings: Settings, contents: Contents) -> None:
        self.settings = settings
        self.identity = process_identity()
        self._transport = Transport(settings, Rotation(settings.files, contents))
        self.runtime = Runtime(self._on_idle)
        self.closed = False
        self.waits = 0
        self._session: Session | None = None
        self._unfinished: set[asyncio.Task[None]] = set()
        _instances.add(self)

    def session(self) -> Session:
        """Return the current session, or start one. Call it on the loop."""
        if self.closed:
            raise Invalid("the client is closed")
        if self._session is None or not self._session.lease.remaining():
            self._session = Session(self.settings, self.runtime, self._transport)
            self._unfinished.add(self._session.task)
            self._session.task.add_done_callback(self._unfinished.discard)
        return self._session

    def close(self) -> concurrent.futures.Future[None] | None:
        """Refuse new requests, and end the session with all that it holds."""
        self.closed = True
        if not self.runtime.running:
            return None
        return self.runtime.submit(lambda: self._end(Loss("closed")))

    def exit(self) -> None:
        """End the session, unless daemon threads may be working under its locks."""
        if self.identity == process_identity() and self.runtime.running:
            self.runtime.submit(lambda: self._end(EXITING)).result()

    def _on_idle(self) -> None:
        # Through this method, a running loop keeps the state alive for `exit`,
        # even if the application has discarded the client.
        self._transport.close_idle()

    async def _end(self, loss: Loss) -> None:
        session = self._session
        if session and session.releases:
            # Ending the session first would turn a successful run into a failed one.
            await asyncio.wait(session.releases, timeout=self.settings.patience)
        if session:
            if loss is EXITING and session.lease.holds():
                return
            session.lease.end(loss)
        if self._unfinished:
            await asyncio.wait(self._unfinished, timeout=self.settings.patience)


@atexit.register
def _exit() -> None:
    for state in list(_instances):
        state.exit()
