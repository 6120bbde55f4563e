"""gevent, freezegun, and the end of a process or client."""

import asyncio
import queue
import sys

import freezegun
import pytest
from proxy import Proxy
from support import PATIENCE, Server, finish, imports, start_python, until

import holdfast
from holdfast._runtime.signals import TaskSignal

pytestmark = pytest.mark.backends

GEVENT = """
import gevent, os, time

name = os.environ["NAME"]
client, inside = holdfast.Client(ttl=9), []

def take(number):
    with client.lock(name):
        inside.append(number)
        gevent.sleep(0.001)
        assert inside[-1] == number

gevent.joinall([gevent.spawn(take, number) for number in range(50)], raise_error=True)
assert inside == list(range(50))

with client.lock(name) as grant:
    waiter = gevent.spawn(client.acquire, name)
    while not client.inspect(name).waiters:
        pass
    waiter.kill()
    while client.inspect(name).waiters:
        pass
    deadline = time.monotonic() + grant.remaining()
    while time.monotonic() + grant.remaining() < deadline + 1:
        grant.check()  # no other greenlet can run, but the lease is renewed

grant, lost = client.acquire(name), gevent.event.Event()
grant.on_lost(lambda error: (gevent.sleep(0), lost.set()))
client.close()
assert lost.wait(120)
print("done")
"""
PATCH = "import gevent.monkey; gevent.monkey.patch_all()\n"


@pytest.mark.parametrize("setup", ["tls", "late"])
def test_gevent(name, server, tls, setup, tmp_path):
    """Gunicorn patches after it has preloaded the application."""
    env = {"HOLDFAST_SERVER": server.address.replace("127.0.0.1", "localhost")}
    code = f"import warnings; warnings.simplefilter('ignore')\n{PATCH}{GEVENT}"
    if setup == "tls":
        (tmp_path / "first.py").write_text(f"{PATCH}{imports()}{GEVENT}")
        code = "import os, sys; os.execv(sys.executable, [sys.executable, 'first.py'])"
        env = tls
    assert finish(start_python(code, NAME=name, **env))[0] == "done\n"


def test_freezegun_stops_neither_renewal_nor_waits(connect, other, name):
    async def wait_async():
        await client.acquire_async(name + " busy", wait=0.05)

    with other.lock(name + " busy"), freezegun.freeze_time("2020-01-01") as frozen:
        client = connect(ttl=9)
        with client.lock(name) as grant:
            frozen.tick(3600)
            with pytest.raises((holdfast.Busy, holdfast.Unavailable)):
                client.acquire(name + " busy", wait=0.05)
            with pytest.raises((holdfast.Busy, holdfast.Unavailable)):
                asyncio.run(wait_async())
            assert not grant.wait_lost(0.01)
            assert not asyncio.run(grant.wait_lost_async(0.01))
            before = grant.remaining()
            while (left := grant.remaining()) <= before:  # until a renewal
                before = left
                assert not grant.wait_lost(0.05)


@pytest.mark.needs_server
def test_close_leaves_no_thread(server, name):
    code = f"""
    import sys, time
    client = holdfast.Client(ttl=3600)
    with client.lock({name!r}):
        client.inspect({name!r})
    client.close()
    while len(sys._current_frames()) > 1:  # the last one is returning
        time.sleep(0.001)
    """
    with Proxy(server.address) as proxy:
        for address in (server.address, proxy.address):
            assert finish(start_python(code, HOLDFAST_SERVER=address)) == ("", "")


def test_an_idle_client_ends_its_session_and_threads(connect, server, name):
    before = set(sys._current_frames())
    client = connect(ttl=6, label=name)
    for _ in range(2):
        client.acquire(name).release()
        until(lambda: not server.sessions(name))
        until(lambda: set(sys._current_frames()) <= before)


def test_an_idle_worker_skips_ticks_but_misses_no_message(client, name, monkeypatch):
    """It woke five times a second for as long as a lock was held."""

    async def post_and_block_the_loop():
        worker.post_for(TaskSignal(), handled.put, None)
        handled.get(timeout=PATIENCE)

    monkeypatch.setattr("holdfast._session.process._MAX_QUIET_SECONDS", 3600)
    worker, handled = client._state().worker, queue.Queue()
    with client.lock(name):
        until(lambda: worker._idle)
        worker.enqueue(handled.put, None)
        handled.get(timeout=PATIENCE)
        until(lambda: worker._idle)
        asyncio.run(post_and_block_the_loop())


EXITS = {
    "generator": "work = hold(); next(work)",
    "finalizer": "owner = Owner(client.acquire(name))",
    "waiting": "grant = client.acquire(name); in_background(client.acquire, name)",
    "releasing": "grant = client.acquire(name); after = grant.release",
    "opening": "after = lambda: client.acquire(name)",
    "idle": "client.acquire(name).release()",
}
EXIT_PROGRAM = """
import sys, threading, time
client, name, after = holdfast.Client(ttl=86400), {name!r}, None

def hold():
    with client.lock(name):
        yield

class Owner:
    def __init__(self, grant):
        self.release, self.close = grant.release, client.close

    def __del__(self):
        self.release()
        self.close()

def in_background(function, *args):
    threading.Thread(target=function, args=args, daemon=True).start()

{state}
print("ready")
sys.stdin.read()
if after:
    in_background(after)
    time.sleep(0.1)
"""


@pytest.mark.needs_server
def test_a_process_exits_from_any_state_beside_a_frozen_server(tmp_path):
    """With this TTL, an exit that waits for a call's retries would never end."""
    with Server(tmp_path) as frozen:
        address = frozen.ready().address
        programs = [
            start_python(
                EXIT_PROGRAM.format(name=name, state=state), HOLDFAST_SERVER=address
            )
            for name, state in EXITS.items()
        ]
        for program in programs:
            assert program.stdout.readline() == "ready\n"
        frozen.pause()
        for program in programs:
            program.stdin.close()
            program.stdin = None
        for program in programs:
            assert finish(program) == ("", "")
