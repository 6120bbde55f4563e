"""The multiplexed connection, its fallback, and large numbers of waits."""

import asyncio
import contextlib
import socket

import pytest
import releases
from proxy import Proxy
from support import PATIENCE, Server, server_in_memory, until

import holdfast


async def serve_in_order(client, server, name, count):
    """Queue tasks behind a holder in this process, and return the order of service."""
    served = []

    async def take(number):
        async with client.lock(name):
            served.append(number)

    async with client.lock(name) as grant:
        tasks = [asyncio.create_task(take(number)) for number in range(count)]
        await asyncio.to_thread(until, lambda: server.lock(name).get("waiters", 0) > 5)
        async with client.lock(name + " other"):
            pass
        with pytest.raises(holdfast.Busy):
            await client.acquire_async(name, wait=0)
        assert server.lock(name)["holders"][0]["token"] == grant.token and not served
    await asyncio.gather(*tasks)
    return served


@pytest.fixture(scope="module")
def fast_server(resources):
    with server_in_memory() as server:
        yield server


@pytest.mark.full
def test_10000_tasks_are_served_in_order(connect, fast_server, name):
    with connect(fast_server.address, ttl=30) as client:
        served = asyncio.run(serve_in_order(client, fast_server, name, 10_000))
    assert served == list(range(10_000))


@pytest.mark.full
def test_more_timed_waits_than_a_session_has_lanes(connect, fast_server, name):
    client = connect(fast_server.address)

    async def main():
        waits = [client.acquire_async(name, wait=0.5) for _ in range(10_500)]
        return await asyncio.gather(*waits, return_exceptions=True)

    with client.lock(name):
        errors = {type(error) for error in asyncio.run(main())}
        assert errors <= {holdfast.Busy, holdfast.Unavailable}
        fast_server.await_waiters(name, 0)
    client.acquire(name, wait=PATIENCE).release()


def test_the_fallback_keeps_the_order_of_many_waits(connect, server, name):
    with Proxy(server.address) as proxy, connect(proxy.address) as client:
        served = asyncio.run(serve_in_order(client, server, name, 100))
    assert served == list(range(100))
    assert proxy.methods.count("frames") == 1


def test_the_fallback_has_more_waits_than_connections(
    connect, other, server, name, monkeypatch
):
    monkeypatch.setattr("holdfast._network.unary._MAX_WAITS", 2)
    names = [f"{name} {i}" for i in range(5)]

    async def main(client):
        with other.lock_all(names):
            waits = [asyncio.create_task(client.acquire_async(n)) for n in names]
            async with client.lock(name):  # it gets a turn, although it came last
                pass
            for lock in names:
                await asyncio.to_thread(server.await_waiters, lock, 1)
        for grant in await asyncio.gather(*waits):
            await grant.release_async()

    with Proxy(server.address) as proxy, connect(proxy.address) as client:
        asyncio.run(main(client))


def use_every_call(client, other, server, name):
    with other.lock(name):
        for wait in (0, 0.05):
            with pytest.raises(holdfast.Busy) as caught:
                client.acquire(name, wait=wait)
            assert caught.value.holder.token == client.inspect(name).holder.token
    assert asyncio.run(serve_in_order(client, server, name, 10)) == list(range(10))
    client.acquire(name, once_per=3600).release()
    with pytest.raises(holdfast.Closed):
        client.acquire(name, once_per=3600)


@pytest.mark.parametrize("upgrades", ["strip", "close", "ignore", 403, 502])
def test_a_proxy_that_refuses_the_upgrade(connect, other, server, name, upgrades):
    with Proxy(server.address, upgrades) as proxy:
        with connect(proxy.address, label=name) as client:
            use_every_call(client, other, server, name)
    assert "Acquire" in proxy.methods and not server.sessions(name)


def test_a_wait_with_a_limit_outlasts_an_outage(
    connect, server, name, pool, caplog, monkeypatch
):
    """It ended after five seconds, so a job failed during a restart of the server."""
    monkeypatch.setattr("holdfast._session.renewal._OPEN_SECONDS", 0.05)
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        with Proxy(f"127.0.0.1:{dead.getsockname()[1]}") as proxy:
            with connect(proxy.address) as client:
                with pytest.raises(holdfast.Unavailable):
                    client.acquire(name)
                waiting = pool.submit(client.acquire, name, wait=PATIENCE)
                until(lambda: "trying again" in caplog.text)
                proxy.upstream = server.address
                waiting.result(PATIENCE).release()


def test_a_server_of_the_last_release(connect, tmp_path, monkeypatch, name):
    monkeypatch.setenv("HOLDFAST_TEST_BINARY", str(releases.binary()))
    with Server(tmp_path) as released:
        address = released.ready().address
        with connect(address) as client, connect(address) as other:
            use_every_call(client, other, released, name)


def test_a_replaced_service_is_adopted_between_sessions(connect, tmp_path, name):
    def acquire():
        with contextlib.suppress(holdfast.Unavailable):
            return client.acquire(name)

    for directory in ("first", "second"):
        (tmp_path / directory).mkdir()
    with Server(tmp_path / "first") as first, Server(tmp_path / "second") as second:
        with Proxy(first.ready().address) as proxy:
            with connect(proxy.address, ttl=3) as client:
                old = until(acquire)
                proxy.upstream = second.ready().address
                assert old.wait_lost(PATIENCE)
                old.release()
                with pytest.raises(holdfast.LockLost) as caught:
                    old.check()
                assert caught.value.cause in ("unreachable", "expired")
                new = until(acquire)
                assert second.lock(name)["holders"][0]["token"] == new.token
                new.release()
