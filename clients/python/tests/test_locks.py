"""Acquiring, releasing and losing single locks."""

import contextlib
import pickle
import queue
import threading
from datetime import timedelta

import pytest
from support import PATIENCE, Server, until

import holdfast

pytestmark = pytest.mark.backends("psycopg2-pooled")


def test_a_block_holds_the_lock_and_tokens_rise(client, other, server, name):
    with client.lock(name) as first:
        assert server.lock(name)["holders"][0]["token"] == first.token
        assert first.headers == {"Fencing-Token": first.token}
        assert 0 < first.remaining() <= 0.9 * 3600
        for wait in (0, timedelta(milliseconds=60)):
            with pytest.raises(holdfast.Busy) as caught:
                other.acquire(name, wait=wait)
            assert caught.value.lock == name
            assert not server.lock(name).get("waiters")
    assert server.is_free(name) and first.remaining() == 0
    with pytest.raises(holdfast.LockLost, match="released"):
        first.check()
    assert not first.wait_lost()
    with other.lock(name, wait=0) as second:
        assert int(second.token.split("@")[0]) > int(first.token.split("@")[0])


@pytest.mark.needs_server
def test_a_value_is_published(client, server, name):
    with client.lock(name, value="db7"):
        assert server.lock(name)["value"] == "ZGI3"


def test_threads_of_one_client_queue_in_order(client, server, name, pool):
    order, block = [], client.lock(name)

    def take(number):
        with block:
            order.append(number)

    with block:
        waits = []
        for number in range(3):
            waits.append(pool.submit(take, number))
            server.await_waiters(name, number + 1)
    for wait in waits:
        wait.result(PATIENCE)
    assert order == [0, 1, 2]


def test_nesting_fails_only_if_it_would_deadlock(client, name):
    with client.lock(name), pytest.raises(holdfast.HeldByYou):
        client.acquire(name)


def test_nesting_of_shared_locks_and_permits(client, name):
    with client.lock(name, shared=True), client.lock(name, shared=True):
        with pytest.raises(holdfast.HeldByYou):
            client.acquire(name)
    with client.lock(name, limit=2), client.lock(name, limit=2):
        with pytest.raises(holdfast.HeldByYou):
            client.acquire(name, limit=2)
        with pytest.raises(holdfast.Limit):
            client.acquire(name, limit=3)


def test_max_waits_limits_only_real_waits(connect, other, server, name, pool):
    client = connect(max_waits=1)
    with other.lock(name):
        wait = pool.submit(client.acquire, name)
        server.await_waiters(name, 1)
        with pytest.raises(holdfast.Limit, match="max_waits"):
            client.acquire(name)
        client.acquire(name + " free").release()
    wait.result(PATIENCE).release()


@pytest.mark.needs_server
def test_once_per(client, name):
    with pytest.raises(ZeroDivisionError):
        with client.lock(name, once_per=3600, retry_failed=True):
            raise ZeroDivisionError
    client.acquire(name, once_per=3600, retry_failed=True).release(failed=False)
    with pytest.raises(holdfast.Closed) as caught:
        client.acquire(name, once_per=3600)
    assert 3000 < pickle.loads(pickle.dumps(caught.value)).opens_in <= 3240


@pytest.mark.needs_server
def test_a_failed_arming_releases_and_refunds(client, server, name):
    class Broken:
        def arm(self, grant):
            raise OSError("no disk")

    with pytest.raises(OSError, match="no disk"):
        client.acquire(name, once_per=3600, arm=[Broken()])
    assert server.is_free(name)
    client.acquire(name, once_per=3600).release()


@pytest.mark.needs_server
def test_a_lock_that_is_lost_while_arming_starts_no_work(
    client: holdfast.Client, server: Server, name: str
) -> None:
    class Overtaken:
        def arm(self, grant: holdfast.Member) -> None:
            server.revoke(name, now=True)
            with contextlib.suppress(holdfast.LockLost):
                grant.sign()  # tells the client, without a wait for a keepalive

    with pytest.raises(holdfast.LockLost, match="revoked"):
        with client.lock(name, arm=[Overtaken()]):
            pytest.fail("the block started")


def test_a_revocation_is_reported_everywhere(connect, server, name):
    calls = queue.Queue()
    with pytest.raises(holdfast.LockLost, match="ann") as caught:
        with connect(ttl=9).lock(name) as grant:
            grant.on_lost(lambda error: calls.put((error, threading.current_thread())))
            server.revoke(name)
            assert grant.wait_lost(PATIENCE)
    assert caught.value.cause == "revoked" and server.is_free(name)
    assert pickle.loads(pickle.dumps(caught.value)).cause == "revoked"
    error, thread = calls.get(timeout=PATIENCE)
    assert error.cause == "revoked" and thread.name == "holdfast-callback"
    grant.on_lost(calls.put)
    assert calls.get(timeout=PATIENCE).cause == "revoked"


def test_an_exception_in_flight_wins_over_a_loss(client, name):
    with pytest.raises(KeyError) as caught:
        with client.lock(name):
            client.close()
            raise KeyError("mine")
    assert "the client was closed" in caught.value.__notes__[0]
    with pytest.raises(holdfast.Invalid, match="closed"):
        client.acquire(name)


def test_a_waiter_whose_session_ends_queues_again(client, other, server, name, pool):
    with other.lock(name):
        wait = pool.submit(client.acquire, name)
        server.await_waiters(name, 1)
        server.expel(server.lock(name)["queue"][0]["sessionId"])
        server.await_waiters(name, 1)
    wait.result(PATIENCE).release()


@pytest.mark.needs_server
def test_a_frozen_server_costs_the_lock_for_good(connect, tmp_path, name):
    with Server(tmp_path) as frozen:
        client = connect(frozen.ready().address, ttl=3)
        grant = until(lambda: acquire_despite_stalls(client, name))
        frozen.pause()
        assert grant.wait_lost(PATIENCE)
        frozen.resume()
        until(lambda: frozen.is_free(name))
        with pytest.raises(holdfast.LockLost) as caught:
            grant.check()
        assert caught.value.cause in ("unreachable", "expired")
        grant.release()


def acquire_despite_stalls(client, name, **options):
    """A short TTL can run out on a busy machine before the test has begun."""
    try:
        return client.acquire(name, **options)
    except (holdfast.Unavailable, holdfast.LockLost):
        return None


@pytest.mark.needs_server
def test_sign_and_idempotency_key(client, server, name):
    with client.lock(name) as grant:
        checked = server.call("CheckToken", token=grant.sign("shop"))
        assert (checked["token"], checked["audience"]) == (grant.token, "shop")
        key = grant.idempotency_key("charge 42")
        with pytest.raises(holdfast.Invalid):
            grant.idempotency_key(f"charge {grant.token}")
    with client.lock(name) as successor:
        assert successor.idempotency_key("charge 42") == key
        assert successor.idempotency_key("charge 43") != key


@pytest.mark.needs_server
def test_a_wait_that_ends_names_a_full_quota(tmp_path):
    with Server(tmp_path, "--max-state-bytes", "100") as full:
        with holdfast.Client(full.ready().address) as client:
            with pytest.raises(holdfast.Unavailable, match="max-state-bytes"):
                with client.lock("job", once_for="mon", wait=2):
                    pytest.fail("the job ran")
