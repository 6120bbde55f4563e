"""Drive the Python client for the conformance suite. See actor_test.go.

Usage: adapter.py sync|async TTL_MS LABEL
"""

import asyncio
import functools
import json
import queue
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import holdfast

Message = dict[str, Any]

DURATIONS = {
    "waitMs": "wait",
    "lockDelayMs": "lock_delay",
    "oncePerMs": "once_per",
    "maxHoldMs": "max_hold",
}
SETTINGS = {
    "shared": "shared",
    "limit": "limit",
    "onceFor": "once_for",
    "retryFailed": "retry_failed",
}

output_lock = threading.Lock()


class WorkFailed(Exception):
    """The error of the guarded work."""


def emit(event: str, id: int, error: BaseException | None = None, **more: Any) -> None:
    if isinstance(error, (KeyboardInterrupt, asyncio.CancelledError)):
        more.update(error="Abandoned")
    elif error is not None:
        more.update(error=type(error).__name__, message=str(error))
    if isinstance(error, holdfast.LockLost):
        more.update(detail=error.cause)
    elif isinstance(error, holdfast.Refused):
        more.update(detail=error.kind)
    with output_lock:
        print(json.dumps({"event": event, "id": id, **more}), flush=True)


def commands() -> Iterator[Message]:
    emit("ready", 0)
    for line in sys.stdin.buffer:
        command = json.loads(line)
        if command["op"] == "close":
            return
        yield command


@functools.cache
def open_gate(url: str) -> Any:
    if url.startswith("http"):
        from holdfast.gates import HttpGate

        return HttpGate(url)
    import psycopg  # only here, because it loads slowly

    from holdfast.gates import PostgresGate

    return PostgresGate(lambda: psycopg.connect(url))


class Request:
    """One acquire and its block."""

    def __init__(self, command: Message) -> None:
        self.command = command
        self.id: int = command["id"]
        self.gates = [open_gate(url) for url in command.get("arm", [])]
        self.held: Any = None

    def lock(self, client: holdfast.Client) -> Any:
        command = self.command
        options: Message = {"arm": self.gates}
        for field, value in command.items():
            if field in DURATIONS:
                options[DURATIONS[field]] = value / 1000
            elif field in SETTINGS:
                options[SETTINGS[field]] = value
            elif field == "value":
                options["value"] = value.encode()
        if "locks" in command:
            return client.lock_all(command["locks"], **options)
        return client.lock(command["lock"], **options)

    def enter(self, held: Any) -> None:
        self.held = held
        grants = [held[name] for name in self.command.get("locks", [])] or [held]
        emit("granted", self.id, tokens=[str(grant.token) for grant in grants])

    def exit(self, error: BaseException | None) -> None:
        emit("failed" if self.held is None else "released", self.id, error)

    def loss(self) -> holdfast.LockLost | None:
        try:
            self.held.check()
        except holdfast.LockLost as error:
            return error
        return None

    def serve(self, command: Message) -> bool:
        """Run a command inside the block, and return whether the block goes on."""
        if command["op"] == "check":
            self.check(command.get("operation"))
        elif command["op"] == "write":
            self.write(command)
        elif command.get("fail"):
            raise WorkFailed
        return bool(command["op"] != "release")

    def check(self, operation: str | None) -> None:
        emit(
            "checked",
            self.id,
            self.loss(),
            remainingMs=self.held.remaining() * 1000,
            contended=self.held.contended,
            key=operation and self.held.idempotency_key(operation),
        )

    def write(self, command: Message) -> None:
        token = str(self.held.token) if command.get("unchecked") else self.held
        try:
            with self.gates[0].transaction(token) as cursor:
                cursor.execute(command["sql"])
        except Exception as error:
            emit("written", self.id, error)
        else:
            emit("written", self.id)


class SyncAdapter:
    """Runs each block in a thread. KeyboardInterrupt abandons the main thread's."""

    def __init__(self, client: holdfast.Client) -> None:
        self.client = client
        self.inboxes: dict[int, queue.SimpleQueue[Message]] = {}
        self.for_main: queue.SimpleQueue[Request | None] = queue.SimpleQueue()
        self.acquiring: int | None = None
        self.abandoned: int | None = None

    def run(self) -> None:
        signal.signal(signal.SIGUSR1, self.interrupt)
        threading.Thread(target=self.read).start()
        while request := self.for_main.get():
            self.hold(request)

    def read(self) -> None:
        for command in commands():
            if command["op"] == "acquire":
                request = Request(command)
                self.inboxes[request.id] = queue.SimpleQueue()
                if command.get("abandonable"):
                    self.for_main.put(request)
                else:
                    threading.Thread(target=self.hold, args=[request]).start()
            elif command["op"] == "abandon":
                self.abandon(command["id"])
            else:
                self.inboxes[command["id"]].put(command)
        self.for_main.put(None)

    def abandon(self, id: int) -> None:
        self.abandoned = id
        # A signal that arrives just before a thread blocks on a lock does not wake it.
        while self.acquiring == id:
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            time.sleep(0.005)

    def interrupt(self, *_: object) -> None:
        if self.acquiring is not None and self.acquiring == self.abandoned:
            self.acquiring = None
            raise KeyboardInterrupt

    def hold(self, request: Request) -> None:
        on_main = request.command.get("abandonable")
        try:
            try:
                if on_main:
                    self.acquiring = request.id
                    self.interrupt()  # it may be abandoned already
                with request.lock(self.client) as held:
                    if on_main:
                        self.acquiring = None
                    request.enter(held)
                    held.on_lost(lambda *_: emit("lost", request.id, request.loss()))
                    while request.serve(self.inboxes[request.id].get()):
                        pass
            finally:
                if on_main:
                    self.acquiring = None
        except (Exception, KeyboardInterrupt) as error:
            request.exit(error)
        else:
            request.exit(None)


async def serve_async(request: Request, inbox: asyncio.Queue[Message]) -> None:
    """Serve a block that is slow to stop: a cancellation takes effect at its end."""
    cancellation: asyncio.CancelledError | None = None
    while True:
        try:
            if not request.serve(await inbox.get()):
                break
        except asyncio.CancelledError as error:
            cancellation = error
            if loss := request.loss():
                emit("lost", request.id, loss)
    if cancellation:
        raise cancellation


async def hold_async(
    client: holdfast.Client, request: Request, inbox: asyncio.Queue[Message]
) -> None:
    try:
        async with request.lock(client) as held:
            request.enter(held)
            await serve_async(request, inbox)
    except (Exception, asyncio.CancelledError) as error:
        request.exit(error)
    else:
        request.exit(None)


async def run_async(client: holdfast.Client) -> None:
    """Run each block in a task. Cancelling the task abandons it."""
    inboxes: dict[int, asyncio.Queue[Message]] = {}
    tasks: dict[int, asyncio.Task[None]] = {}
    lines = commands()
    while command := await asyncio.to_thread(lambda: next(lines, None)):
        id = command["id"]
        if command["op"] == "acquire":
            inboxes[id] = asyncio.Queue()
            block = hold_async(client, Request(command), inboxes[id])
            tasks[id] = asyncio.create_task(block)
            await asyncio.sleep(0)  # a task that has not started would report nothing
        elif command["op"] == "abandon":
            tasks[id].cancel()
        else:
            inboxes[id].put_nowait(command)


def main() -> None:
    mode, ttl_ms, label = sys.argv[1:]
    client = holdfast.Client(ttl=int(ttl_ms) / 1000, label=label)
    if mode == "sync":
        SyncAdapter(client).run()
    else:
        asyncio.run(run_async(client))
    client.close()


if __name__ == "__main__":
    main()
