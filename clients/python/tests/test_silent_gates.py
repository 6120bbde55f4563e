"""A gate that is slow or silent keeps neither a lock nor a thread from others."""

import asyncio
import contextlib
import os
import socket
import threading
import time
import types

import asyncpg
import psycopg
import psycopg2
import pymysql
import pytest
import sqlalchemy
import test_waiting
from postgres import Forwarder, sql
from support import (
    OLDEST_LIBRARIES,
    PACKAGE,
    PATIENCE,
    finish,
    start_python,
    until,
)
from test_gate_errors import mysql_database
from test_waiting_for_stores import ASYNCHRONOUS, BLOCKING, arm, open_pool, run

import holdfast
import holdfast.testing
from holdfast._acquisition import Acquisition
from holdfast._arming.retries import Retries
from holdfast.gates import HttpGate, MySQLGate, PostgresGate
from holdfast.gates._pg.cancel import psycopg_limit

front = test_waiting.front

HOUR = 3600
OLDEST = {"PYTHONPATH": f"{OLDEST_LIBRARIES}{os.pathsep}{PACKAGE / 'src'}"}
# Each has its own way to cancel a statement.
DRIVERS = {
    "psycopg": ("psycopg.connect", {}),
    "psycopg2": ("psycopg2.connect", {}),
    "psycopg2 without ctypes": ("psycopg2.connect", {"NO_CTYPES": "1"}),
    "oldest psycopg": ("psycopg.connect", OLDEST),
    "oldest async psycopg": ("psycopg.AsyncConnection.connect", OLDEST),
    "async psycopg": ("psycopg.AsyncConnection.connect", {}),
    "asyncpg": ("asyncpg.connect", {}),
}
ARM_ON_REQUEST = """
import asyncio, inspect, os, sys, asyncpg, psycopg, psycopg2
from holdfast.gates import PostgresGate
from holdfast.gates._pg import cancel, schema

def pause(connection):
    print("connected")
    input()
    return connection

async def connect_async():
    return pause(await connect(os.environ["URL"]))

if "NO_CTYPES" in os.environ:
    sys.modules["ctypes"] = None
schema._ARM_SECONDS, cancel._GRACE_SECONDS = 0.5, float(os.environ["GRACE"])
if "asyncpg" in os.environ["CONNECT"]:  # without a wait, its grace is within the limit
    cancel._SHORT_GRACE_SECONDS = cancel._GRACE_SECONDS
    schema._ARM_SECONDS += cancel._GRACE_SECONDS
connect = eval(os.environ["CONNECT"])
if inspect.iscoroutinefunction(connect):
    gate = PostgresGate(connect_async)
else:
    gate = PostgresGate(lambda: pause(connect(os.environ["URL"])))
try:
    asyncio.run(gate.arm_async(os.environ["TOKEN"]))
except holdfast.HoldfastError as error:
    print(gate._classify(error).obstacle.name)
"""


class Route(Forwarder):
    """The way to a database, which can also leave new connections unanswered."""

    def __init__(self, url):
        parsed = sqlalchemy.make_url(url)
        super().__init__(parsed.port)
        self.url = parsed.set(port=self.port).render_as_string(hide_password=False)
        self.admits = threading.Event()
        self.admits.set()
        self.has_unanswered = False

    def __exit__(self, *exc_info):
        self.admits.set()
        super().__exit__(*exc_info)

    def finish_request(self, client, address):
        if not self.admits.is_set():
            self.has_unanswered = True
        self.admits.wait()
        super().finish_request(client, address)


def start_arming(driver, url, grant, grace):
    """Return a process that has connected, and arms after a line of input."""
    connect, env = DRIVERS[driver]
    settings = {"CONNECT": connect, "URL": url, "TOKEN": grant.token, "GRACE": grace}
    child = start_python(ARM_ON_REQUEST, **settings, **env)
    assert child.stdout.readline() == "connected\n", finish(child)
    return child


def finish_arming(child):
    child.stdin.write("\n")
    return finish(child)[0].strip()


@pytest.mark.parametrize("driver", DRIVERS)
def test_a_silent_database_stops_no_other_thread(driver, plain, client, name):
    """A driver's `cancel` waited with the GIL. Here another thread must end that."""
    with Route(plain) as route, client.lock(name) as grant:
        child = start_arming(driver, route.url, grant, "0.5")
        route.admits.clear()
        route.silence()
        assert finish_arming(child) == "UNREACHABLE"


@pytest.mark.parametrize("driver", DRIVERS)
def test_a_blocked_statement_does_not_outlive_its_attempt(driver, plain, client, name):
    """Breaking the connection alone would leave one backend for each attempt."""
    with psycopg.connect(plain) as blocker, client.lock(name) as grant:
        blocker.execute("LOCK holdfast.holdfast_gate_intent")
        child = start_arming(driver, plain, grant, str(PATIENCE))
        assert finish_arming(child) == "DRAINING"
        blocked = "SELECT pid FROM pg_locks WHERE %s = ANY(pg_blocking_pids(pid))"
        assert sql(plain, blocked, blocker.info.backend_pid) == []


@pytest.mark.parametrize(
    "options, seconds", [({"wait": 0}, 10), ({}, 10), ({"wait": HOUR}, 12)]
)
def test_the_limit_of_asyncpg(options, seconds, plain, client, name, monkeypatch):
    """The grace after the cancellation made calls without a wait 2 s longer."""

    def timeout(delay):
        limits.append(delay)
        return real_timeout(delay)

    async def main():
        async with asyncpg.create_pool(plain, min_size=1, max_size=1) as pool:
            spy = types.SimpleNamespace(timeout=timeout)
            monkeypatch.setattr("holdfast.gates._pg.cancel.asyncio", spy)
            async with client.lock(name, arm=[PostgresGate(pool)], **options):
                pass

    limits, real_timeout = [], asyncio.timeout
    run(main)
    cancelled_at, broken_at = limits
    assert 9.5 <= cancelled_at < broken_at == seconds


@pytest.fixture
def short_silence(monkeypatch):
    """An attempt that a busy machine cuts short is only repeated."""
    monkeypatch.setattr("holdfast.gates._pg.schema._ARM_SECONDS", 0.5)
    monkeypatch.setattr("holdfast.gates._pg.cancel._GRACE_SECONDS", 0.5)
    monkeypatch.setattr("holdfast.gates._mysql.driver._SILENCE_SECONDS", 0.5)


@pytest.fixture
def silences(monkeypatch):
    """Record for each failed attempt whether it counts as a silence."""

    def after(retries, setback, *args):
        found.append(setback.is_silence)
        return real_after(retries, setback, *args)

    found, real_after = [], Retries.after
    monkeypatch.setattr(Retries, "after", after)
    return found


def test_a_late_cancellation_reaches_no_other_statement(plain, short_silence):
    """The statement ends by itself while its cancellation is still on the way."""

    async def main():
        with pytest.raises(holdfast.Unavailable):
            async with psycopg_limit(connection, 0):
                until(lambda: route.has_unanswered)

    with Route(plain) as route:
        connection = psycopg2.connect(route.url)
        route.admits.clear()
        run(main)
        assert connection.closed


@pytest.mark.parametrize("kind", BLOCKING + ASYNCHRONOUS)
def test_a_pooled_connection_that_a_firewall_has_forgotten(
    kind, plain, client, name, caplog, short_silence, silences
):
    """The host kept the lock for ever, because its cancellations had no effect."""

    async def main():
        async with open_pool(kind, route.url) as (connections, hold):
            async with hold():
                until(lambda: route.open)
            route.silence()
            await arm(client, name, PostgresGate(connections), HOUR)

    with Route(plain) as route:
        run(main)
    assert "has not answered; trying again" in caplog.text
    assert any(silences)


def test_a_lent_connection_of_mysql_that_is_silent(
    client, name, caplog, short_silence, silences
):
    """The check for an open transaction had no limit."""
    with mysql_database(pymysql) as (connect, cursor):
        for statement in MySQLGate.install_sql():
            cursor.execute(statement)
        with Forwarder(connect.keywords["port"]) as route:
            idle = [connect(port=route.port)]
            route.silence()
            gate = MySQLGate(lambda: idle.pop() if idle else connect())
            run(lambda: arm(client, name, gate, HOUR))
    assert "cannot be armed" in caplog.text
    assert silences[0]


def test_a_program_that_lends_its_only_connection_gets_an_error(
    plain, client, other, name, short_silence
):
    with Route(plain) as route:
        connection = psycopg.connect(route.url)
        route.silence()
        gate = PostgresGate(lambda: contextlib.nullcontext(connection))
        with pytest.raises(psycopg.OperationalError, match="closed"):
            client.acquire(name, wait=HOUR, arm=[gate])
    other.acquire(name, wait=0).release()


class Wrapper:
    def __init__(self, gate):
        self.arm = gate.arm


@pytest.mark.parametrize(
    "ttl, wait, timeout, wrap, seconds",
    [
        (10, HOUR, None, False, 15),
        (10, None, None, False, 15),
        (10, HOUR, None, True, 15),
        (30, HOUR, None, False, 30),
        (HOUR, HOUR, None, False, 60),
        (10, HOUR, 40, False, 40),
        (10, 0, None, False, 60),
    ],
)
def test_the_limit_of_a_request(ttl, wait, timeout, wrap, seconds, name, monkeypatch):
    """A silent HTTP gate kept the lock for a minute, however short the lease was."""
    limits = []
    monkeypatch.setattr(HttpGate, "_arm_once", lambda *args: limits.append(args[2]))
    gate = HttpGate("http://127.0.0.1", timeout=timeout)
    options = {} if wait is None else {"wait": wait}
    with holdfast.testing.Service().client(ttl=ttl) as client:
        client.acquire(name, arm=[Wrapper(gate) if wrap else gate], **options).release()
    assert limits == [pytest.approx(seconds, abs=0.5)]


@pytest.mark.parametrize(
    "ttl, timeout, cause, is_silence",
    [
        (30, None, TimeoutError(), True),
        (30, None, ConnectionRefusedError(), False),
        (30, 40, TimeoutError(), False),
        (HOUR, None, TimeoutError(), False),
    ],
)
def test_which_failed_requests_are_silences(
    ttl, timeout, cause, is_silence, name, silences, monkeypatch
):
    """A request that has had the gate's whole time keeps its long pause."""
    answers = [holdfast.Unavailable("not armed"), None]
    answers[0].__cause__ = cause
    monkeypatch.setattr(HttpGate, "_arm_once", lambda *args: answers.pop(0))
    gate = HttpGate("http://127.0.0.1", timeout=timeout)
    with holdfast.testing.Service().client(ttl=ttl) as client:
        client.acquire(name, wait=HOUR, arm=[gate]).release()
    assert silences == [is_silence]


@pytest.mark.parametrize("start", [b"HTTP/1.", b"HTTP/1.1 409 Conflict\r\nServer: "])
def test_an_answer_that_never_ends_is_left(start, client, name, pool, monkeypatch):
    """Each byte started the limit again."""
    monkeypatch.setattr("holdfast.gates._http._DEFAULT_SECONDS", 1)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(PATIENCE)
        gate = HttpGate(f"http://127.0.0.1:{server.getsockname()[1]}")
        call = pool.submit(client.acquire, name, arm=[gate])
        with server.accept()[0] as connection, pytest.raises(ConnectionError):
            connection.sendall(start)
            for _ in range(int(PATIENCE / 0.05)):
                connection.sendall(b"1")
                time.sleep(0.05)
        with pytest.raises(holdfast.Unavailable, match="timed out"):
            call.result(PATIENCE)


@pytest.mark.parametrize("wait, seconds", [(HOUR, 5), (0, 60)])
def test_the_addresses_of_a_gate_share_the_limit(
    wait, seconds, name, front, monkeypatch
):
    """Each address that dropped its packets had the whole limit."""

    def create_connection(address, timeout, source):
        limits.append(timeout)
        return real_create(address, timeout, source)

    limits, real_create, front.status = [], socket.create_connection, 204
    found = socket.getaddrinfo(*front.server_address, type=socket.SOCK_STREAM)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *args, **options: 3 * found)
    monkeypatch.setattr(socket, "create_connection", create_connection)
    with holdfast.testing.Service().client(ttl=15) as client:
        client.acquire(name, wait=wait, arm=[HttpGate(front.url)]).release()
    assert limits == [seconds]


@pytest.mark.full
def test_a_silent_http_gate_is_left_after_a_lease(connect, other, name, pool, front):
    answer = threading.Event()
    front.status, front.before_answer = 204, answer.wait
    gate, broken = HttpGate(front.url), connect(ttl=15)
    try:
        first = pool.submit(broken.acquire, name, wait=HOUR, arm=[gate])
        until(lambda: front.requests)
        other.acquire(name, wait=50).release()
        assert not first.done()
    finally:
        answer.set()
        broken.close()  # its pause is long, because the lock is contended


@pytest.mark.full
@pytest.mark.parametrize("wait", [0, HOUR])
def test_a_gate_may_be_slower_than_a_short_lease(wait, connect, name, front):
    front.status, front.before_answer = 204, lambda: time.sleep(3)
    connect(ttl=2).acquire(name, wait=wait, arm=[HttpGate(front.url)]).release()
    assert len(front.requests) == 1


@pytest.mark.parametrize(
    "kind, least, most", [("lock", HOUR / 2 - PATIENCE, HOUR / 2), ("election", 0, 0.2)]
)
def test_the_pause_after_one_slow_504(
    kind, least, most, client, name, front, monkeypatch
):
    """Callers of a contended lock slept through their whole wait."""

    def pause(_, retry):
        pauses.append(retry.pause)
        front.status, front.before_answer = 204, lambda: None
        return []

    pauses = []
    monkeypatch.setattr("holdfast._arming.retries._YIELD_FACTOR", 1e9)
    monkeypatch.setattr(Acquisition, "_is_contended", lambda _: True)
    monkeypatch.setattr(Acquisition, "_pause", pause)
    front.status = 504
    test_waiting.call(kind, client, name, id, HttpGate(front.url))
    assert len(pauses) == 1 and least <= pauses[0] <= most
