"""The PostgreSQL engine beside the command line, and its use of connections."""

import asyncio
import json
import subprocess
import sys
import threading

import psycopg
import pytest
from postgres import Forwarder
from support import PACKAGE, PATIENCE, cli, executable, imports, in_full_tier, until

import holdfast

MUTEX = "SELECT pg_advisory_xact_lock(holdfast.holdfast_mutex(%s))"


@pytest.mark.parametrize("installer", ["python", "cli"])
def test_the_cli_and_python_exclude_each_other(lockdb, client, pool, installer):
    name = "größe/'\\\"; $1 %s @ ~!*()+=:,&?#"
    if installer == "python":
        client.run_once_for(name, "monday", print)
    command = ["run", name, "--ttl=5m", "--", "sh", "-c", 'echo "$HOLDFAST_TOKEN"; cat']
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with subprocess.Popen([executable(), *command], **pipes) as holder:
        token = holder.stdout.readline().strip()
        with pytest.raises(holdfast.Busy) as caught:
            client.acquire(name, wait=0)
        assert caught.value.holder.token == client.inspect(name).holder.token == token
        waiter = pool.submit(client.acquire, name, once_for="tuesday")
        lockdb.await_waiters(name, 1)
    grant = waiter.result(PATIENCE)
    assert grant.token_number > int(token.partition("@")[0])
    rival = ("run", name, "--no-wait", "--", "echo", "ran")
    assert cli(*rival, check=False).stdout == ""
    grant.release(failed=False)
    assert cli(*rival).stdout == "ran\n"


def test_the_cli_sees_and_controls_runs(lockdb, connect):
    client = connect(ttl=9, label="ann")
    with pytest.raises(ZeroDivisionError):
        client.run_once_for("billing", "monday", lambda grant: 1 / 0)
    assert "billing" in cli("job", "list").stdout
    again = ("run", "billing", "--once-for=monday", "--", "echo", "ran")
    assert cli(*again, check=False).stdout == ""
    cli("lock", "clear-run", "billing", "monday")
    with pytest.raises(holdfast.LockLost, match="revoked"):
        with client.lock("billing", once_for="monday") as grant:
            assert "ann" in cli("lock", "list").stdout
            cli("lock", "revoke", "billing", "--token", grant.token)
            assert grant.wait_lost(PATIENCE)
    shown = json.loads(cli("lock", "get", "billing", "-o", "json").stdout)
    assert shown["runs"][0]["outcome"] == "lost"
    origins = lockdb.sql("SELECT origin FROM holdfast.holdfast_runs")
    assert origins == lockdb.sql("SHOW search_path")


def test_a_failed_arming_leaves_the_key_unused(lockdb, client):
    class Broken:
        def arm(self, grant):
            raise OSError("no disk")

    with pytest.raises(OSError):
        client.run_once_for("a", "monday", pytest.fail, arm=[Broken()])
    with client.lock("a", once_for="monday") as grant:
        with pytest.raises(holdfast.Invalid, match="sign needs a Holdfast server"):
            grant.sign()


def test_waiters_skip_a_key_as_soon_as_it_runs(lockdb, client, other, pool):
    calls = []
    with other.lock("a"):
        for key in ("monday", "tuesday", "monday"):
            calls.append(pool.submit(client.acquire, "a", once_for=key))
            lockdb.await_waiters("a", len(calls))
    assert calls[2].exception(PATIENCE).run.outcome == "running"
    for call in calls[:2]:
        call.result(PATIENCE).release(failed=False)


def test_a_finite_wait_queues_behind_another_limit(lockdb, client, other, pool):
    with other.lock("a", limit=3):
        waiter = pool.submit(client.acquire, "a", limit=5, wait=2 * PATIENCE)
        lockdb.await_waiters("a", 1)
    waiter.result(PATIENCE).release()


@pytest.fixture
def forwarder(lockdb):
    with Forwarder(lockdb.entrance.port) as running:
        running.url = f"postgres://postgres@127.0.0.1:{running.port}/{lockdb.database}"
        yield running


def test_one_caller_has_two_connections_and_none_when_idle(forwarder, connect):
    client = connect(engine=forwarder.url, ttl=12)
    assert forwarder.most == 0
    with client.lock("a", once_for="monday") as grant:
        assert client.inspect("a").holder
        until(lambda: grant.remaining() < 10)
        until(lambda: grant.remaining() > 10)
    until(lambda: not forwarder.open)
    assert forwarder.most in (1, 2)


@pytest.mark.parametrize("count", [50, *in_full_tier(500)])
def test_waiters_share_connections_and_stay_in_order(lockdb, forwarder, connect, count):
    client, order = connect(engine=forwarder.url), []

    async def take(number):
        async with client.lock("a"):
            order.append(number)

    async def main():
        async with connect().lock("a"):
            tasks = [asyncio.create_task(take(number)) for number in range(count)]
            await asyncio.to_thread(lockdb.await_waiters, "a", count)
        await asyncio.gather(*tasks)

    asyncio.run(main())
    assert order == list(range(count)) and forwarder.most <= 2


def test_stuck_mutexes_stop_neither_other_locks_nor_renewal(
    lockdb, forwarder, connect, pool
):
    """All clients of the process share four connections even then."""
    clients = [connect(engine=forwarder.url) for _ in range(6)]
    names = {client: f"stuck {number}" for number, client in enumerate(clients)}
    for client in clients:
        client.acquire(names[client]).release()
    holder = connect(engine=forwarder.url, ttl=15)
    with holder.lock("held") as grant:
        with psycopg.connect(lockdb.direct) as blocker:
            for name in names.values():
                blocker.execute(MUTEX, [name])
            calls = [pool.submit(client.acquire, names[client]) for client in clients]
            until(lambda: len(lockdb.backends(where="wait_event_type = 'Lock'")) >= 2)
            for client in clients:
                client.acquire("free").release()
            until(lambda: grant.remaining() < 12)
            until(lambda: grant.remaining() > 12)
            assert not any(call.done() for call in calls)
            assert 3 <= forwarder.most and len(forwarder.open) <= 4
        for call in calls:
            call.result(PATIENCE).release()


@pytest.mark.full
def test_a_silent_connection_costs_no_lock(forwarder, connect, other):
    client = connect(engine=forwarder.url, ttl=15)
    with client.lock("a") as grant:
        forwarder.silence()
        client.acquire("b").release()
        forwarder.silence()  # now only a keepalive can notice it
        assert not grant.wait_lost(15)
        assert other.inspect("a").holder.token == grant.token
    assert not forwarder.open & forwarder.silent


@pytest.mark.parametrize("kills", [10, *in_full_tier(100)])
def test_a_counter_stays_right_while_connections_are_killed(
    lockdb, connect, pool, kills
):
    counter, tokens, done = [0], [], threading.Event()

    def count(client):
        while not done.is_set():
            with client.lock("a") as grant:
                value = counter[0]
                tokens.append(grant.token_number)
                done.wait(0.001)
                counter[0] = value + 1

    workers = [pool.submit(count, connect()) for _ in range(4)]
    try:
        while kills > 0:
            seen = len(tokens)
            until(lambda: len(tokens) > seen)
            kills -= len(lockdb.backends("pg_terminate_backend(pid)"))
    finally:
        done.set()
    for worker in workers:
        worker.result(PATIENCE)
    # A transaction that is rolled back may have taken a number.
    assert tokens == sorted(set(tokens)) and len(tokens) == counter[0]


CHILD = """
import os, sys, time
import psycopg

with holdfast.Client(engine=os.environ[sys.argv[1]], ttl=600).lock("inner"):
    with psycopg.connect(os.environ[sys.argv[2]]) as connection:
        connection.execute("INSERT INTO invoice VALUES (7)")
        time.sleep(float(sys.argv[3]))
"""


@pytest.mark.parametrize("backend", ["psycopg", *in_full_tier("psycopg2")])
@pytest.mark.parametrize(
    "locks, writes",
    [
        ("DIRECT", "RELAYED"),
        pytest.param("RELAYED", "RELAYED", marks=pytest.mark.full),
        pytest.param("DIRECT", "DIRECT", marks=pytest.mark.full),
        ("DIRECT", "NAMED_AS_THE_ENGINE"),
    ],
)
def test_a_fenced_command_can_lock(lockdb, monkeypatch, locks, writes):
    lockdb.sql("CREATE TABLE invoice (id int)")
    named = lockdb.direct + "?application_name=holdfast%20engine"
    monkeypatch.setenv("NAMED_AS_THE_ENGINE", named)
    monkeypatch.setenv("DIRECT", lockdb.direct)
    # The script in the arguments has the direct address, which `run` would refuse.
    monkeypatch.setenv("RELAYED", lockdb.direct + "?connect_timeout=60")
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    is_fenced = writes == "RELAYED"
    child = ["-c", imports() + CHILD, locks, writes, 1 if is_fenced else PATIENCE]
    command = ["run", "outer", "--ttl=5m", "--fence=RELAYED", "--", sys.executable]
    done = cli(*command, *child, check=is_fenced)
    assert ("where it is not fenced" in done.stderr) != is_fenced, done.stderr
    assert lockdb.sql("TABLE invoice") == ([7] if is_fenced else [])
