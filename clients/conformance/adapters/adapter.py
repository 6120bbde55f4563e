"""Drive the Python client for the conformance suite. See actor_test.go.

Usage: adapter.py sync|async TTL_MS LABEL
"""

import asyncio
import concurrent.futures
import contextlib
import functools
import gc
import json
import os
import queue
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import holdfast
import holdfast.testing

Message = dict[str, Any]

DURATIONS = {
    "waitMs": "wait",
    "lockDelayMs": "lock_delay",
    "oncePerMs": "once_per",
    "rememberMs": "remember",
    "maxHoldMs": "max_hold",
}
SETTINGS = {
    "shared": "shared",
    "limit": "limit",
    "onceFor": "once_for",
    "retryFailed": "retry_failed",
}
GRACE = int(os.environ.get("HOLDFAST_TEST_GRACE_MS", 10_000)) / 1000
HOGS = 32  # the largest size of a default executor

output_lock = threading.Lock()
double = holdfast.testing.Service()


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
    elif isinstance(error, holdfast.Closed) and error.run:
        more.update(detail=error.run.outcome)
    elif isinstance(error, holdfast.Busy) and error.holder:
        more.update(holders=[error.holder.label])
    with output_lock:
        print(json.dumps({"event": event, "id": id, **more}), flush=True)


def commands() -> Iterator[Message]:
    emit("ready", 0)
    for line in sys.stdin.buffer:
        command = json.loads(line)
        if command["op"] == "close":
            return
        yield command


def emit_inspected(id: int, info: holdfast.LockInfo) -> None:
    emit(
        "inspected",
        id,
        holders=[holder.label for holder in info.holders],
        tokens=[holder.token for holder in info.holders],
        value=(info.value or b"").decode(),
        waiters=info.waiters,
    )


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

    def options(self) -> Message:
        options: Message = {"arm": self.gates}
        for field, value in self.command.items():
            if field in DURATIONS:
                options[DURATIONS[field]] = value / 1000
            elif field in SETTINGS:
                options[SETTINGS[field]] = value
            elif field == "value":
                options["value"] = value.encode()
        return options

    def lock(self, client: holdfast.Client) -> Any:
        if "locks" in self.command:
            return client.lock_all(self.command["locks"], **self.options())
        return client.lock(self.command["lock"], **self.options())

    def run_job(self, run_once_for: Any, work: Any) -> Any:
        options = self.options()
        key = options.pop("once_for")
        return run_once_for(self.command["lock"], key, work, **options)

    def exit_job(self, ran: bool) -> None:
        emit("released" if ran else "skipped", self.id)

    def enter(self, held: Any) -> None:
        self.held = held
        if "locks" in self.command:
            tokens = [held[name].token for name in self.command["locks"]]
            emit("granted", self.id, tokens=tokens)
        else:
            number = str(held.token_number)
            emit("granted", self.id, tokens=[held.token], tokenNumber=number)

    def exit(self, error: BaseException | None) -> None:
        emit("failed" if self.held is None else "released", self.id, error)

    def exit_handle(self) -> None:
        """Report the release of a handle like the end of a block."""
        loss = self.loss()
        self.exit(loss if loss and loss.cause != "released" else None)

    def report_losses(self) -> None:
        id = self.id
        self.held.on_lost(lambda error: emit("lost", id, error))

    def drop(self) -> None:
        self.held = None
        gc.collect()
        emit("dropped", self.id)

    def lose(self) -> None:
        double.lose(self.held.name, self.held.token)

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
        elif command["op"] == "await":
            self.held.wait_lost()
            emit("awaited", self.id, self.loss())
        elif command["op"] == "lose":
            self.lose()
        elif command["op"] == "drop":
            self.drop()
        elif command.get("exit"):
            sys.exit(0)
        elif command.get("fail"):
            raise WorkFailed
        return command["op"] not in ("release", "drop", "end-term")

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
            op, id = command["op"], command["id"]
            if op in ("acquire", "job", "campaign"):
                self.begin(Request(command))
            elif op == "abandon":
                self.abandon(id)
            elif op in ("inspect", "hog", "shutdown"):
                threading.Thread(target=getattr(self, op), args=[command]).start()
            else:
                self.inboxes[id].put(command)
        self.for_main.put(None)

    def begin(self, request: Request) -> None:
        self.inboxes[request.id] = queue.SimpleQueue()
        if request.command["op"] == "campaign":
            threading.Thread(target=self.campaign, args=[request]).start()
        elif request.command["op"] == "job":
            threading.Thread(target=self.job, args=[request]).start()
        elif request.command.get("handle"):
            threading.Thread(target=self.acquire_handle, args=[request]).start()
        elif request.command.get("abandonable"):
            self.for_main.put(request)
        else:
            daemon = request.command.get("daemon", False)
            threading.Thread(target=self.hold, args=[request], daemon=daemon).start()

    def inspect(self, command: Message) -> None:
        try:
            emit_inspected(command["id"], self.client.inspect(command["lock"]))
        except holdfast.HoldfastError as error:
            emit("inspected", command["id"], error)

    def hog(self, command: Message) -> None:
        with concurrent.futures.ThreadPoolExecutor(HOGS) as pool:
            for _ in range(HOGS):
                pool.submit(time.sleep, command["waitMs"] / 1000)
            emit("hogged", command["id"])

    def shutdown(self, command: Message) -> None:
        self.client.close(grace=GRACE)
        emit("closed", command["id"])

    def campaign(self, request: Request) -> None:
        inbox = self.inboxes[request.id]

        def end_term(error: holdfast.LockLost) -> None:
            emit("lost", request.id, error)
            inbox.put({"op": "end-term"})

        def work(grant: holdfast.Grant) -> None:
            request.enter(grant)
            grant.on_lost(end_term)
            while request.serve(inbox.get()):
                pass

        try:
            self.client.lead(request.command["lock"], work, **request.options())
        except Exception as error:
            request.exit(error)
        else:
            emit("released", request.id)

    def job(self, request: Request) -> None:
        def work(grant: holdfast.Grant) -> None:
            request.enter(grant)
            while request.serve(self.inboxes[request.id].get()):
                pass

        try:
            request.exit_job(request.run_job(self.client.run_once_for, work))
        except Exception as error:
            request.exit(error)

    def acquire_handle(self, request: Request) -> None:
        try:
            name = request.command["lock"]
            request.enter(self.client.acquire(name, **request.options()))
        except Exception as error:
            return request.exit(error)
        request.report_losses()
        threading.Thread(target=self.release_handle, args=[request]).start()

    def release_handle(self, request: Request) -> None:
        try:
            while request.serve(self.inboxes[request.id].get()):
                pass
        except WorkFailed as error:
            with contextlib.suppress(holdfast.LockLost):
                request.held.release(failed=True)
            return request.exit(error)
        if request.held:
            with contextlib.suppress(holdfast.LockLost):
                request.held.release(failed=False)
            request.exit_handle()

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
                    request.report_losses()
                    while request.serve(self.inboxes[request.id].get()):
                        pass
            finally:
                if on_main:
                    self.acquiring = None
        except (Exception, KeyboardInterrupt, SystemExit) as error:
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


class AsyncAdapter:
    """Runs each block in a task. Cancelling the task abandons it."""

    def __init__(self, client: holdfast.Client) -> None:
        self.client = client
        self.inboxes: dict[int, asyncio.Queue[Message]] = {}
        self.tasks: dict[int, asyncio.Task[None]] = {}

    async def run(self) -> None:
        loop, lines = asyncio.get_running_loop(), commands()
        with concurrent.futures.ThreadPoolExecutor(1) as reader:
            read = functools.partial(next, lines, Message())
            while command := await loop.run_in_executor(reader, read):
                await self.dispatch(command)

    async def dispatch(self, command: Message) -> None:
        op, id = command["op"], command["id"]
        if command.get("daemon"):  # `asyncio.run` would wait for a task of this loop
            self.inboxes[id] = asyncio.Queue()
            block = self.acquire(command)
            threading.Thread(target=asyncio.run, args=[block], daemon=True).start()
        elif op in ("acquire", "job", "campaign", "inspect", "hog", "shutdown"):
            self.inboxes[id] = asyncio.Queue()
            method = "handle" if command.get("handle") else op
            self.tasks[id] = asyncio.create_task(getattr(self, method)(command))
            await asyncio.sleep(0)  # a task that has not started would report nothing
        elif op == "abandon":
            self.tasks[id].cancel()
        else:
            self.inboxes[id].put_nowait(command)

    async def acquire(self, command: Message) -> None:
        request = Request(command)
        try:
            async with request.lock(self.client) as held:
                request.enter(held)
                await serve_async(request, self.inboxes[request.id])
        except (Exception, asyncio.CancelledError, SystemExit) as error:
            request.exit(error)
        else:
            request.exit(None)

    async def job(self, command: Message) -> None:
        request = Request(command)

        async def work(grant: holdfast.Grant) -> None:
            request.enter(grant)
            await serve_async(request, self.inboxes[request.id])

        try:
            ran = await request.run_job(self.client.run_once_for_async, work)
        except (Exception, asyncio.CancelledError) as error:
            request.exit(error)
        else:
            request.exit_job(ran)

    async def handle(self, command: Message) -> None:
        request = Request(command)
        try:
            options = request.options()
            request.enter(await self.client.acquire_async(command["lock"], **options))
            request.report_losses()
            while request.serve(await self.inboxes[request.id].get()):
                pass
        except (Exception, asyncio.CancelledError) as error:
            if request.held:
                with contextlib.suppress(holdfast.LockLost):
                    await request.held.release_async(failed=True)
            return request.exit(error)
        if request.held:
            with contextlib.suppress(holdfast.LockLost):
                await request.held.release_async(failed=False)
            request.exit_handle()

    async def campaign(self, command: Message) -> None:
        request = Request(command)
        inbox = self.inboxes[request.id]

        async def work(grant: holdfast.Grant) -> None:
            request.enter(grant)
            try:
                while request.serve(await inbox.get()):
                    pass
            except asyncio.CancelledError:
                if loss := request.loss():
                    emit("lost", request.id, loss)
                raise

        try:
            await self.client.lead_async(command["lock"], work, **request.options())
        except Exception as error:
            request.exit(error)
        else:
            emit("released", request.id)

    async def inspect(self, command: Message) -> None:
        try:
            info = await self.client.inspect_async(command["lock"])
            emit_inspected(command["id"], info)
        except holdfast.HoldfastError as error:
            emit("inspected", command["id"], error)

    async def hog(self, command: Message) -> None:
        loop = asyncio.get_running_loop()
        end = time.monotonic() + command["waitMs"] / 1000
        for _ in range(HOGS):
            loop.run_in_executor(None, sleep_until, end)
        emit("hogged", command["id"])

    async def shutdown(self, command: Message) -> None:
        await self.client.close_async(grace=GRACE)
        emit("closed", command["id"])


def sleep_until(end: float) -> None:
    time.sleep(max(end - time.monotonic(), 0))


def main() -> None:
    mode, ttl_ms, label = sys.argv[1:]
    uses_double = os.environ.get("HOLDFAST_TEST_DOUBLE") == "1"
    connect: Any = double.client if uses_double else holdfast.Client
    if engine := os.environ.get("HOLDFAST_TEST_ENGINE"):
        connect = functools.partial(holdfast.Client, engine=engine)
    client = connect(ttl=int(ttl_ms) / 1000, label=label)
    if mode == "sync":
        SyncAdapter(client).run()
    else:
        asyncio.run(AsyncAdapter(client).run())
    client.close()


if __name__ == "__main__":
    main()
