"""Elections, inspection and the short forms, on every backend and the test double."""

import asyncio
import contextlib
import inspect
import json
import os
import pickle
import queue

import pytest
from engine import VARIANTS
from support import PATIENCE, cli, until

import holdfast
import holdfast.testing
from holdfast.gates import FileGate


class RealService:
    def __init__(self, connect, server):
        self._connect, self._server = connect, server

    def client(self, **options):
        return self._connect(ttl=9, **options)

    def lose(self, name):
        self._server.revoke(name, now=True)


@pytest.fixture
def service(backend, connect, server):
    if backend == "double":
        return holdfast.testing.Service()
    return RealService(connect, server)


@pytest.fixture
def value(backend):
    return None if backend in VARIANTS else b"db7"  # the engine stores no values


def test_inspect_and_busy_name_the_holder(service, name, value):
    with service.client(label="ann") as ann, service.client() as bob:
        assert bob.inspect(name) == holdfast.LockInfo(name)
        with ann.lock(name, value=value) as grant:
            info = asyncio.run(bob.inspect_async(name))
            assert (info.value, info.waiters, info.holder.label) == (value, 0, "ann")
            assert info.holder.token_number == grant.token_number
            for wait in (0, 0.01):
                with pytest.raises(holdfast.Busy, match="ann") as caught:
                    bob.acquire(name, wait=wait)
                busy = pickle.loads(pickle.dumps(caught.value))
                assert busy.holder.token == grant.token
        with bob.lock(name) as successor:
            assert successor.token_number > grant.token_number
            assert f"(pid {os.getpid()})" in ann.inspect(name).holder.label
        with pytest.raises(holdfast.Invalid):
            bob.inspect("")
    with pytest.raises(holdfast.Invalid, match="closed"):
        bob.inspect(name)


def test_a_candidate_campaigns_again_after_a_loss(service, name, value):
    def work(grant):
        terms.append(grant.token_number)
        assert client.inspect(name).value == value
        if len(terms) < 3:
            service.lose(name)
            assert grant.wait_lost(PATIENCE)

    terms = []
    with service.client() as client:
        client.lead(name, work, value=value)
        assert len(terms) == 3 and terms == sorted(set(terms))
        assert not client.inspect(name).holders


def test_an_async_candidate_takes_over(service, name):
    async def lead(client, terms):
        async def work(grant):
            await terms.put(grant)
            assert await grant.wait_lost_async()

        await client.lead_async(name, work)

    async def main():
        clients, terms = [service.client(), service.client()], asyncio.Queue()
        tasks = [asyncio.create_task(lead(client, terms)) for client in clients]
        first = await terms.get()
        service.lose(name)
        assert (await terms.get()).token_number > first.token_number
        await asyncio.gather(*(client.close_async() for client in clients), *tasks)

    asyncio.run(main())


def test_close_ends_a_waiting_campaign(service, name, pool):
    with service.client() as client, client.lock(name):
        with service.client() as candidate:
            campaign = pool.submit(candidate.lead, name, pytest.fail)
            until(lambda: client.inspect(name).waiters)
        assert campaign.result(PATIENCE) is None
        until(lambda: not client.inspect(name).waiters)


def test_the_cli_shows_a_python_primary(connect, name):
    def show(grant):
        return cli("elect", name, "--show").stdout

    assert "db7:5432" in connect(label="ann").lead(name, show, value="db7:5432")


def test_a_lock_decorates_functions(service, name):
    with service.client() as client:

        @client.lock(name)
        def plain(depth):
            """Recurse."""
            return plain(depth - 1) if depth else len(client.inspect(name).holders)

        @client.lock(name)
        async def awaitable(number):
            await asyncio.sleep(0)
            return number * len((await client.inspect_async(name)).holders)

        async def main():
            return await asyncio.gather(*map(awaitable, range(3)))

        assert plain(0) == 1 and asyncio.run(main()) == [0, 1, 2]
        assert plain.__doc__ == "Recurse." and inspect.iscoroutinefunction(awaitable)
        with pytest.raises(holdfast.HeldByYou):
            plain(1)
        with pytest.raises(holdfast.Invalid, match="generator"):
            client.lock(name)(lambda: (yield))
        with pytest.raises(holdfast.Invalid, match="generator"):
            client.lock(name)(contextlib.contextmanager(lambda: (yield)))()
        with pytest.raises(holdfast.Invalid, match="coroutine"):
            client.lock(name)(lambda: asyncio.sleep(0))()
        assert not client.inspect(name).holders


def test_run_once_for_async(service, name):
    async def work(grant):
        runs.append(grant.name)
        if len(runs) == 1:
            raise holdfast.Busy("from the work, so it must propagate")

    async def main():
        async with service.client() as client:
            with pytest.raises(holdfast.Invalid, match="one argument"):
                await client.run_once_for_async(name, "k", lambda: None)
            with pytest.raises(holdfast.Busy):
                await client.run_once_for_async(name, "k", work, retry_failed=True)
            assert await client.run_once_for_async(name, "k", work, retry_failed=True)
            assert not await client.run_once_for_async(name, "k", work)

    runs = []
    asyncio.run(main())
    assert runs == [name, name]


def test_a_key_runs_again_once_it_is_forgotten(service, name):
    def run(key, **options):
        with contextlib.suppress(holdfast.Closed):
            with client.lock(name, once_for=key, **options):
                return True

    with service.client() as client:
        assert run("monday", remember=1) and run("tuesday")
        until(lambda: run("monday"))
        assert not run("tuesday")


def test_errors_survive_a_json_result_backend():
    for error in (holdfast.LockLost("lost", "revoked", "a"), holdfast.Closed("no", 7)):
        copy = type(error)(*json.loads(json.dumps(error.args)))
        assert (str(copy), vars(copy)) == (error.args[0], vars(error))


def test_the_double_loses_a_lock_at_once():
    service, causes = holdfast.testing.Service(), queue.Queue()

    async def cancelled(client):
        async with client.lock("a"):
            service.lose("a")
            await asyncio.sleep(PATIENCE)

    with service.client() as client:
        with pytest.raises(holdfast.Invalid, match="no holder"):
            service.lose("a")
        block = client.lock("a", lock_delay=0.1)
        with pytest.raises(holdfast.LockLost), block as grant:
            grant.on_lost(lambda error: causes.put(error.cause))
            service.lose("a")
            assert grant.remaining() == 0
        assert causes.get(timeout=PATIENCE) == "revoked"
        with pytest.raises(holdfast.LockLost):
            asyncio.run(cancelled(client))


def test_a_real_gate_accepts_the_tokens_of_several_doubles():
    cli("gate", "init", "--kind", "file", "--path", "report", "--lock", "a")
    gate, tokens = FileGate("report"), []
    for _ in range(2):
        with holdfast.testing.Service().client() as client:
            with client.lock("a", arm=[gate]) as grant:
                gate.write(grant, "text")
                tokens.append(grant.token)
    with pytest.raises(holdfast.Refused, match="stale"):
        gate.write(tokens[0], "old")


def run_once_for(client, is_async, *args, **options):
    if is_async:
        return asyncio.run(client.run_once_for_async(*args, **options))
    return client.run_once_for(*args, **options)


@pytest.mark.parametrize("is_async", [False, True])
def test_run_once_for_waits_for_other_keys(service, name, pool, is_async):
    """It did not wait by default, so queued dates were skipped and looked done."""
    days, done = ["tuesday", "wednesday", "thursday"], []

    def bill(day):
        return run_once_for(client, is_async, name, day, lambda _: done.append(day))

    with service.client() as client, service.client() as other:
        with other.lock(name, once_for="monday"):
            calls = [pool.submit(bill, day) for day in days]
            until(lambda: other.inspect(name).waiters == 3 or calls[0].done())
        assert [call.result(PATIENCE) for call in calls] == [True] * 3
    assert sorted(done) == sorted(days)
