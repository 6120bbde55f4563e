"""The cancellation of a slow arming harms no other statement, and no pooler."""

import asyncio
import contextlib
import queue
import select

import psycopg
import pytest
from support import PATIENCE, until
from test_silent_gates import Route

import holdfast
from holdfast.gates._pg import cancel

both_kinds = pytest.mark.parametrize(
    "kind", [psycopg.Connection, psycopg.AsyncConnection]
)


class RecordingRoute(Route):
    """A route that shows the sockets of the connections that it has not admitted."""

    def __init__(self, url):
        self.held = queue.SimpleQueue()
        super().__init__(url)

    def finish_request(self, client, address):
        if not self.admits.is_set():
            self.held.put(client)
        super().finish_request(client, address)


async def result(value):
    return await value if asyncio.iscoroutine(value) else value


@contextlib.asynccontextmanager
async def connected(kind, url):
    connection = await result(kind.connect(url, autocommit=True))
    try:
        yield connection
    finally:
        await result(connection.close())


@both_kinds
def test_a_connection_is_closed_after_a_failed_cancellation(kind, plain, monkeypatch):
    """The request arrived late, and ended the application's own statement."""

    async def main():
        async with connected(kind, route.url) as connection:
            route.admits.clear()
            interruption = cancel._Interruption(connection)
            interruption.advance()
            clock[0] += cancel._GRACE_SECONDS
            # The request times out on its thread before the arming ends.
            await asyncio.to_thread(threads.pop())
            await interruption.settle()
            assert interruption.is_broken and connection.closed

    clock, threads = [0.0], []
    monkeypatch.setattr(cancel, "now", lambda: clock[0])
    monkeypatch.setattr(cancel, "start_thread", threads.append)
    monkeypatch.setattr(cancel, "_CANCEL_SECONDS", 0.1)
    with Route(plain) as route:
        asyncio.run(main())


@both_kinds
def test_a_cancellation_outlasts_its_connection(kind, plain, monkeypatch):
    """PgBouncer 1.18 crashed when the request's socket was closed with the other."""

    async def main():
        async with connected(kind, route.url) as connection:
            route.admits.clear()
            with pytest.raises(holdfast.Unavailable, match="has not answered"):
                async with cancel.psycopg_limit(connection, 0):
                    request = route.held.get(timeout=PATIENCE)
            assert connection.closed
            request.settimeout(1)
            with pytest.raises(TimeoutError):
                while request.recv(1024):
                    pass

    monkeypatch.setattr(cancel, "_GRACE_SECONDS", 0.1)
    with RecordingRoute(plain) as route:
        asyncio.run(main())


@pytest.mark.parametrize("falls_silent", [False, True])
def test_an_unread_answer_is_no_silence(falls_silent, plain, monkeypatch):
    """A blocked event loop or greenlet made the arming of a healthy database fail."""

    def advance(seconds):
        clock[0] += seconds
        interruption.advance()

    clock, threads = [0.0], []
    monkeypatch.setattr(cancel, "now", lambda: clock[0])
    monkeypatch.setattr(cancel, "start_thread", threads.append)
    with contextlib.closing(psycopg.connect(plain)) as connection:
        interruption, pgconn = cancel._Interruption(connection), connection.pgconn
        pgconn.send_query(b"SELECT 1")
        until(lambda: select.select([connection], [], [], 0)[0])
        for _ in range(5):
            advance(cancel._GRACE_SECONDS)
        while pgconn.get_result():
            pass
        advance(0.2)  # the arming's next statement is under way
        assert not threads and not interruption.is_broken
        if falls_silent:
            advance(cancel._RESUME_SECONDS)
            assert threads and not interruption.is_broken
            advance(cancel._GRACE_SECONDS)
            assert interruption.is_broken
            advance(0.2)  # a broken socket is readable, which must not delay the end
        asyncio.run(asyncio.wait_for(interruption.settle(), PATIENCE))
        assert connection.closed == falls_silent
