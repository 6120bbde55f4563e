"""However a lock or a job is left, the right grant ends with the right outcome."""

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
import types
from concurrent.futures import Future
from unittest import mock

import pytest
from engine import VARIANTS
from support import PATIENCE, in_full_tier, server_in_memory
from ways import WAYS, IndirectWrapper, Lock, Wrapper, in_new_thread

import holdfast
import holdfast.testing
from holdfast._runtime.callbacks import await_callbacks

both_outcomes = pytest.mark.parametrize("fails", [False, True], ids=["ok", "fails"])
every_way = pytest.mark.parametrize("way", WAYS, ids=lambda way: way.run.__name__)


@pytest.fixture(scope="module")
def node(resources):
    with server_in_memory() as running:
        yield running


@pytest.fixture
def client(backend, connect):
    if backend != "double":
        yield connect()
        return
    with holdfast.testing.Service().client(ttl=3600) as double:
        yield double


@pytest.fixture
def start(client, pool):
    """Start holders. The async ones are tasks of one event loop."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    holders = []

    def start_holder(way, lock):
        holders.append(Holder(way, lock, pool, loop))
        return holders[-1]

    yield start_holder
    for holder in holders:
        holder.stop()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


class JobError(Exception):
    pass


class Holder:
    """A thread or task that holds a lock until it is told to leave."""

    def __init__(self, way, lock, pool, loop):
        self._entered = Future()
        self._result = Future()
        if inspect.iscoroutinefunction(way.run):
            coroutine = way.run(lock, self._work_async)
            self._left = asyncio.run_coroutine_threadsafe(coroutine, loop)
        else:
            self._left = pool.submit(way.run, lock, self._work)
        self.grant = self._entered.result(PATIENCE)

    def leave(self, fails):
        error = JobError() if fails else None
        if error:
            self._result.set_exception(error)
        else:
            self._result.set_result(None)
        assert self._left.exception(PATIENCE) is error

    def stop(self):
        if not self._result.done():
            self._result.set_result(None)
        self._left.exception(PATIENCE)

    def _work(self, grant):
        self._entered.set_result(grant)
        self._result.result(PATIENCE)

    async def _work_async(self, grant):
        self._entered.set_result(grant)
        await asyncio.wrap_future(self._result)


def is_held(grant):
    return grant.remaining() > 0


def outcome(client, name):
    with pytest.raises(holdfast.Closed) as caught:
        client.acquire(name, once_for="monday")
    return caught.value.run.outcome


def warnings_of(caplog, name):
    await_callbacks(PATIENCE)  # the client logs from other threads
    return [message for message in caplog.messages if name in message]


def check_each_ends_its_own_grant(start, way, lock, fails, count_holders):
    holders = [start(way, lock) for _ in range(4)]
    for position in (1, 2, 0, 0):  # neither the oldest nor the newest goes first
        leaver = holders.pop(position)
        leaver.leave(fails)
        assert not is_held(leaver.grant)
        assert all(is_held(holder.grant) for holder in holders)
        assert count_holders() == len(holders)


@pytest.mark.parametrize("backend", ["server", "double"])  # the engine has no permits
@both_outcomes
@every_way
def test_a_holder_ends_its_own_grant(client, name, start, caplog, way, fails):
    # A wrapper's exit was matched to an entry by the address of a dead frame, and
    # an exit without a match released the oldest grant.
    lock = Lock(client, name, limit=4)
    check_each_ends_its_own_grant(
        start, way, lock, fails, lambda: len(client.inspect(name).holders)
    )
    assert warnings_of(caplog, name) == []


@pytest.mark.parametrize(
    "way", [way for way in WAYS if way.uses_block], ids=lambda way: way.run.__name__
)
def test_a_holder_ends_its_own_lock_set(client, name, start, way):
    lock = Lock(client, name, is_set=True, shared=True)
    check_each_ends_its_own_grant(
        start, way, lock, False, lambda: len(client.inspect(name).holders)
    )


@pytest.mark.parametrize("backend", ["server", "double", *in_full_tier(VARIANTS[0])])
@both_outcomes
@every_way
def test_a_job_records_its_outcome(client, name, start, caplog, way, fails):
    # The release looked for the exception in its own task, which had none.
    holder = start(way, Lock(client, name, once_for="monday"))
    holder.leave(fails)
    assert not is_held(holder.grant)
    is_seen = fails and not way.warning
    assert outcome(client, name) == ("failed" if is_seen else "succeeded")
    warnings = warnings_of(caplog, name)
    # Another thread cannot tell a success from a failure, so it warns of both.
    if way.warning == "failed=" or (way.warning and fails):
        assert len(warnings) == 1 and way.warning in warnings[0]
    else:
        assert warnings == []


def test_a_release_that_needs_failed_warns_once(client, name, caplog):
    for key in ("monday", "tuesday"):
        in_new_thread(client.acquire(name, once_for=key).release)
    assert len(warnings_of(caplog, name)) == 1


def test_an_older_exception_does_not_fail_a_job_from_another_thread(client, name):
    async def job():
        try:
            raise OSError("not an error of the job")
        except OSError:
            grant = await asyncio.to_thread(client.acquire, name, once_for="monday")
            await asyncio.shield(grant.release_async())

    asyncio.run(job())
    assert outcome(client, name) == "succeeded"


def test_a_repeated_release_does_not_warn(client, name, caplog):
    grant = client.acquire(name, once_for="monday")
    grant.release()
    in_new_thread(grant.release)
    assert warnings_of(caplog, name) == []


def test_a_shielded_release_returns_the_period_of_a_failed_job(client, name):
    async def job():
        grant = await client.acquire_async(name, once_per=3600, retry_failed=True)
        try:
            raise JobError
        finally:
            await asyncio.shield(grant.release_async())

    with pytest.raises(JobError):
        asyncio.run(job())
    client.acquire(name, once_per=3600, retry_failed=True).release()


def test_a_periodic_job_begins_at_the_call_that_another_task_awaits(client, name):
    async def job():
        options = {"once_per": 3600, "retry_failed": True}
        grant = await asyncio.create_task(client.acquire_async(name, **options))
        try:
            raise JobError
        finally:
            await asyncio.shield(grant.release_async())

    with pytest.raises(JobError):
        asyncio.run(job())
    client.acquire(name, once_per=3600, retry_failed=True).release()


def test_a_frame_at_a_reused_address_is_not_the_one_that_entered(client, name):
    block = client.lock(name, limit=2)
    frames = []

    def timed(step, wanted_address=None):
        """Run the step, unless this call's frame has another address."""
        frames.append(sys._getframe())
        if wanted_address in (None, id(frames[-1])):
            return step(), True
        return None, False

    leave = functools.partial(holdfast.Block.__exit__, block, None, None, None)
    theirs, _ = in_new_thread(timed, block.__enter__)
    mine = block.__enter__()
    address = id(frames.pop())
    if not any(timed(leave, address)[1] for _ in range(100_000)):
        leave()  # some other object has taken the address
    assert is_held(theirs) and not is_held(mine)
    leave()


@pytest.mark.parametrize("wrap", [lambda block: block, Wrapper, IndirectWrapper])
def test_nested_holders_leave_from_the_inside(client, name, wrap):
    block = client.lock(name, limit=4)
    with wrap(block) as first, contextlib.ExitStack() as outer:
        second = outer.enter_context(wrap(block))
        with wrap(block) as third:
            with contextlib.ExitStack() as inner:
                fourth = inner.enter_context(wrap(block))
            assert is_held(third) and not is_held(fourth)
        assert is_held(second) and not is_held(third)
        outer.close()
        assert is_held(first) and not is_held(second)


@pytest.mark.backends("psycopg2")
@pytest.mark.parametrize("wrap", [Wrapper, IndirectWrapper])
def test_a_revoked_holder_leaves_its_successor_alone(client, server, name, wrap):
    block = client.lock(name, wait=PATIENCE)

    def user():
        with wrap(block) as grant:
            yield grant

    revoked = user()
    successor = user()
    in_new_thread(next, revoked)
    server.revoke(name, now=True)
    grant = next(successor)
    with pytest.raises(holdfast.LockLost, match="revoked"):
        next(revoked)
    assert is_held(grant)
    assert next(successor, None) is None and server.is_free(name)


def test_an_unmatched_exit_ends_the_oldest_grant_and_warns(client, name, caplog):
    block = client.lock(name, limit=3)
    with block as own:
        oldest = in_new_thread(block.__enter__)
        newest = in_new_thread(block.__enter__)
        in_new_thread(block.__exit__, None, None, None)
        assert is_held(own) and is_held(newest) and not is_held(oldest)
        in_new_thread(block.__exit__, None, None, None)
        assert is_held(own) and not is_held(newest)
    (warning,) = warnings_of(caplog, name)
    assert "call lock() once for each use" in warning


def test_a_thread_with_a_reused_id_is_not_the_one_that_entered(
    client, name, pool, monkeypatch
):
    block = client.lock(name, limit=2)
    oldest = pool.submit(block.__enter__).result(PATIENCE)
    # The system may give a new thread the ID of one that has ended.
    same_id = types.SimpleNamespace(get_ident=lambda: 1)
    monkeypatch.setattr("holdfast._runtime.scope.threading", same_id)
    newest = in_new_thread(block.__enter__)
    in_new_thread(block.__exit__, None, None, None)
    assert is_held(newest) and not is_held(oldest)
    block.__exit__(None, None, None)


@pytest.mark.parametrize(
    "kind, method",
    [
        (holdfast.Grant, "release_async"),
        (holdfast.LockSet, "release_async"),
        (holdfast.Client, "acquire_async"),
        (holdfast.Block, "__aenter__"),
        (holdfast.Block, "__aexit__"),
    ],
)
def test_async_methods_are_coroutine_functions(kind, method):
    assert inspect.iscoroutinefunction(getattr(kind, method))


def test_the_methods_of_instances_are_coroutine_functions(client, name):
    with client.lock(name) as grant:
        assert inspect.iscoroutinefunction(grant.release_async)
        assert list(inspect.signature(grant.release_async).parameters) == ["failed"]
    assert inspect.iscoroutinefunction(client.acquire_async)


@pytest.mark.parametrize("source", ["class", "instance", "spec"])
def test_a_grant_can_be_mocked(client, name, source):
    with client.lock(name) as grant:
        if source == "class":
            fake = mock.create_autospec(holdfast.Grant, instance=True)
        elif source == "instance":
            fake = mock.create_autospec(grant)
        else:
            fake = mock.MagicMock(spec=holdfast.Grant)
    asyncio.run(fake.release_async(failed=True))
    fake.release_async.assert_awaited_once_with(failed=True)
    if source != "spec":
        with pytest.raises(TypeError):
            asyncio.run(fake.release_async(unknown=True))


def test_async_methods_can_be_patched(client, name):
    fake = mock.create_autospec(holdfast.Client, instance=True)
    asyncio.run(fake.acquire_async(name, wait=1))
    fake.acquire_async.assert_awaited_once_with(name, wait=1)
    patch = mock.patch.object(holdfast.Grant, "release_async", autospec=True)
    with client.lock(name) as grant, patch as release:
        asyncio.run(grant.release_async())
    release.assert_awaited_once_with(grant)
