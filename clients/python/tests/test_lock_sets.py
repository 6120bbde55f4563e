"""Client.lock_all."""

import random

import pytest
from support import PATIENCE

import holdfast
from holdfast import Want
from holdfast._session import queues

pytestmark = pytest.mark.backends


@pytest.fixture
def names(name):
    # UTF-16 would reverse the last two.
    return [f"{name}/{last}" for last in ("a", "\uff5e", "\U0001f600")]


class Recorder:
    def __init__(self, fail_at=None):
        self.armed, self.fail_at = [], fail_at

    def arm(self, grant):
        if grant.name == self.fail_at:
            raise OSError("no disk")
        self.armed.append(grant.name)


def test_sets_use_up_no_places_for_waiting(client, names, pool, monkeypatch):
    def take_sets():
        for _ in range(3):
            with client.lock_all(names):
                pass

    monkeypatch.setattr(queues, "_MAX_WAITS_PER_LOCK", 2)
    pool.submit(take_sets).result(PATIENCE)


def test_members_are_sorted_merged_and_armed(client, server, names):
    common, own = Recorder(), Recorder()
    entries = [names[2], names[1], Want(names[2], arm=[own]), names[0]]
    with client.lock_all(entries, arm=[common]) as locks:
        assert [member.name for member in locks] == common.armed == names
        numbers = [int(member.token.split("@")[0]) for member in locks]
        assert numbers == sorted(numbers) and own.armed == names[2:]
        assert not hasattr(locks[names[0]], "release")
        with pytest.raises(KeyError):
            locks["other"]
    assert all(map(server.is_free, names))


@pytest.mark.parametrize("position", range(3))
def test_a_failure_leaves_nothing(client, other, server, names, position):
    with other.lock(names[position]):
        with pytest.raises(holdfast.Busy) as caught, client.lock_all(names, wait=0):
            pytest.fail("the block ran")
        assert caught.value.lock == names[position]
        with pytest.raises(holdfast.Busy), client.lock_all(names, wait=0.1):
            pytest.fail("the block ran")
    assert all(map(server.is_free, names))
    with pytest.raises(OSError):
        with client.lock_all(names, arm=[Recorder(fail_at=names[position])]):
            pytest.fail("the block ran")
    assert all(map(server.is_free, names))


@pytest.mark.parametrize("cause", ["revoked", "session-ended"])
def test_losing_an_earlier_member_ends_the_wait(
    connect, other, server, names, pool, cause
):
    with other.lock(names[2]):
        wait = pool.submit(connect(ttl=9).lock_all(names).__enter__)
        server.await_waiters(names[2], 1)
        if cause == "revoked":
            server.revoke(names[0])
        else:
            server.expel(server.lock(names[0])["holders"][0]["sessionId"])
        error = wait.exception(PATIENCE)
        assert (error.cause, error.lock) == (cause, names[0])
        server.await_waiters(names[2], 0)
    assert all(map(server.is_free, names))


def test_the_others_stay_held_after_one_is_lost(connect, server, names):
    with pytest.raises(holdfast.LockLost) as caught:
        with connect(ttl=9).lock_all(names) as locks:
            server.revoke(names[1])
            assert locks.wait_lost(PATIENCE)
            locks[names[0]].check()
            assert not server.is_free(names[0])
    assert caught.value.lock == names[1]
    assert all(map(server.is_free, names))


def test_overlapping_sets_neither_deadlock_nor_overlap(connect, names, pool):
    busy = set()

    def work(client):
        for _ in range(10):
            mine = random.sample(names, 2)
            with client.lock_all(mine):
                assert busy.isdisjoint(mine)
                busy.update(mine)
                client.acquire(mine[0] + " side", shared=True).release()
                busy.difference_update(mine)

    for done in [pool.submit(work, connect()) for _ in range(4)]:
        done.result(PATIENCE)


@pytest.mark.parametrize(
    "entries, message",
    [
        ([], "empty"),
        ("abc", "want a list"),
        (["a", ""], "0 bytes"),
        ([str(n) for n in range(1001)], "more than 1000"),
        (["a", Want("a", shared=True)], "different options"),
        ([Want("a", once_per=60)], "once_per"),
        ([Want("a", once_for="monday")], "once_for"),
    ],
)
def test_invalid_sets(client, entries, message):
    with pytest.raises(holdfast.Invalid, match=message):
        client.lock_all(entries)
