"""Semaphores and shared locks follow the same rules on a server and on the engine."""

import pytest
from support import PATIENCE, until

import holdfast
from holdfast._engine.channel import EngineChannel

pytestmark = pytest.mark.backends("psycopg", "psycopg2-pooled")
SEVERAL = pytest.mark.parametrize("terms", [{"limit": 2}, {"shared": True}], ids=str)


def mode_of(grant):
    """Return the mode and the slot of a token, such as x2."""
    return grant.token.split(".")[2]


def test_waiters_get_the_freed_slots_in_order(client, other, server, name, pool):
    held = [other.acquire(name, limit=3) for _ in range(3)]
    assert [mode_of(grant) for grant in held] == ["x0", "x1", "x2"]
    with pytest.raises(holdfast.Busy) as refusal:
        client.acquire(name, limit=3, wait=0)
    assert not isinstance(refusal.value, holdfast.HeldByYou)
    waits = []
    for count in 1, 2:
        waits.append(pool.submit(client.acquire, name, limit=3))
        server.await_waiters(name, count)
    lock = client.inspect(name)
    assert [holder.token for holder in lock.holders] == [grant.token for grant in held]
    assert lock.waiters == 2 and not any(holder.shared for holder in lock.holders)

    held[2].release()
    first = waits[0].result(PATIENCE)
    assert client.inspect(name).waiters == 1
    held[0].release()
    second = waits[1].result(PATIENCE)
    assert (mode_of(first), mode_of(second)) == ("x2", "x0")
    assert held[2].token_number < first.token_number < second.token_number


@pytest.mark.parametrize("wait", [0, PATIENCE])
def test_another_limit_is_refused(client, other, name, wait):
    with other.lock(name, limit=1000):
        for terms in {"shared": True}, {"once_for": "monday"}, {}:
            with pytest.raises(holdfast.Limit, match="in use with limit 1000"):
                client.acquire(name, wait=wait, **terms)
        with pytest.raises(holdfast.Limit, match="in use with limit 1000"):
            client.acquire(name, limit=2)  # only a finite wait would queue
    with other.lock(name), pytest.raises(holdfast.Limit, match="in use with limit 1:"):
        client.acquire(name, wait=wait, limit=2)
    client.acquire(name, wait=wait, limit=2).release()


def test_a_lone_caller_keeps_its_terms(client, name):
    """After a few calls, it runs its own on a connection that is lent to it."""
    for count in range(20):
        with client.lock(name, limit=2) as first, client.lock(name, limit=2) as second:
            assert (mode_of(first), mode_of(second)) == ("x0", "x1")
            if count == 19:
                with pytest.raises(holdfast.Limit, match="in use with limit 2"):
                    client.acquire(name, limit=3)


def test_readers_share_a_token_and_pass_no_writer(client, other, server, name, pool):
    readers = [client.acquire(name, shared=True), other.acquire(name, shared=True)]
    assert readers[0].token == readers[1].token and mode_of(readers[0]) == "s0"
    assert [holder.shared for holder in client.inspect(name).holders] == [True, True]
    writing = pool.submit(other.acquire, name, wait=PATIENCE)
    server.await_waiters(name, 1)
    reading = pool.submit(client.acquire, name, shared=True, wait=PATIENCE)
    server.await_waiters(name, 2)

    readers[0].release()
    assert client.inspect(name).waiters == 2
    readers[1].release()
    writer = writing.result(PATIENCE)
    assert client.inspect(name).waiters == 1
    writer.release()
    later = reading.result(PATIENCE)
    assert readers[0].token_number < writer.token_number < later.token_number


def test_one_release_admits_all_readers(client, server, name, pool, monkeypatch):
    """Behind a pooler, a reader that is granted wakes the next, without a poll."""
    monkeypatch.setattr(EngineChannel, "_poll", lambda *args, **options: None)
    writer = client.acquire(name)
    waits = [pool.submit(client.acquire, name, shared=True) for _ in range(5)]
    server.await_waiters(name, 5)
    writer.release()
    readers = [wait.result(PATIENCE) for wait in waits]
    assert len({reader.token for reader in readers}) == 1


@SEVERAL
def test_a_revocation_ends_only_its_own_grant(client, server, connect, name, terms):
    revoked, kept = client.acquire(name, **terms), client.acquire(name, **terms)
    server.revoke(name, now=True)
    with pytest.raises(holdfast.LockLost):
        revoked.release()
    assert [holder.token for holder in connect().inspect(name).holders] == [kept.token]
    kept.check()
    kept.release()
    assert server.is_free(name)


@SEVERAL
def test_a_maximum_hold_ends_only_its_own_grant(connect, name, terms):
    client = connect(ttl=20)
    with client.lock(name, **terms) as kept:
        with pytest.raises(holdfast.LockLost, match="maximum hold"):
            until(client.acquire(name, max_hold=0.1, **terms).check)
        kept.check()
