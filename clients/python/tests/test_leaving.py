"""However a lock or a job is left, the right grant ends with the right outcome."""

import asyncio
import contextlib
import inspect
import threading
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
SHARING_WAYS = [way for way in WAYS if way.may_share]


def each(ways):
    return pytest.mark.parametrize("way", ways, ids=lambda way: way.run.__name__)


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


@pytest.mark.parametrize("backend", ["server", "double", *in_full_tier(VARIANTS[0])])
@both_outcomes
@each(SHARING_WAYS)
def test_a_holder_ends_its_own_grant(client, name, start, caplog, way, fails):
    # A wrapper's exit was matched to an entry by the address of a dead frame, and
    # an exit without a match released the oldest grant.
    lock = Lock(client, name, limit=4)
    check_each_ends_its_own_grant(
        start, way, lock, fails, lambda: len(client.inspect(name).holders)
    )
    assert warnings_of(caplog, name) == []


@pytest.mark.backends
@each([way for way in SHARING_WAYS if way.uses_block])
def test_a_holder_ends_its_own_lock_set(client, name, start, way):
    lock = Lock(client, name, is_set=True, shared=True)
    check_each_ends_its_own_grant(
        start, way, lock, False, lambda: len(client.inspect(name).holders)
    )


@pytest.mark.parametrize("backend", ["server", "double", *in_full_tier(VARIANTS[0])])
@both_outcomes
@each(WAYS)
def test_a_job_records_its_outcome(client, name, start, caplog, way, fails):
    # `ExitStack.close` recorded a success for a job that had raised.
    holder = start(way, Lock(client, name, once_for="monday"))
    holder.leave(fails)
    assert not is_held(holder.grant)
    assert outcome(client, name) == ("failed" if fails else "succeeded")
    if not fails:
        assert warnings_of(caplog, name) == []


@pytest.mark.parametrize("is_async", [False, True])
def test_the_release_of_a_job_needs_its_outcome(client, name, is_async):
    # It guessed a success once the job's exception had been handled.
    grant = client.acquire(name, once_for="monday")
    with pytest.raises(holdfast.Invalid, match="failed=True or failed=False"):
        asyncio.run(grant.release_async()) if is_async else grant.release()
    assert outcome(client, name) == "failed"
    grant.release()  # a repetition has no outcome to give


def test_a_release_without_an_outcome_returns_the_period(client, name):
    options = {"once_per": 3600, "retry_failed": True}
    with pytest.raises(holdfast.Invalid, match="failed="):
        client.acquire(name, **options).release()
    client.acquire(name, **options).release(failed=False)
    with pytest.raises(holdfast.Closed):
        client.acquire(name, **options)


@pytest.mark.backends("psycopg2")
def test_nested_holders_leave_from_the_inside(client, name):
    block = client.lock(name, limit=4)
    with block as first, contextlib.ExitStack() as outer:
        second = outer.enter_context(block)
        with Wrapper(block) as third:
            with contextlib.ExitStack() as inner:
                fourth = inner.enter_context(block)
            assert is_held(third) and not is_held(fourth)
        assert is_held(second) and not is_held(third)
        outer.close()
        assert is_held(first) and not is_held(second)


@pytest.mark.parametrize("wrap", [Wrapper, IndirectWrapper])
def test_an_ambiguous_entry_is_refused(client, name, wrap):
    # The exit ranked stack frames, and could release the other entry's grant.
    block = client.lock(name, limit=2)

    async def nest():
        async with wrap(block) as grant:
            with pytest.raises(holdfast.Invalid, match="once for each use"):
                async with wrap(block):
                    pytest.fail("the block ran")
            assert is_held(grant)

    with wrap(block) as grant:
        with pytest.raises(holdfast.Invalid, match="once for each use"), wrap(block):
            pytest.fail("the block ran")
        with wrap(client.lock(name, limit=2)):
            assert is_held(grant)
    asyncio.run(nest())
    with wrap(block):
        assert len(client.inspect(name).holders) == 1


@pytest.mark.backends("psycopg2")
@pytest.mark.parametrize("wrap", [Wrapper, IndirectWrapper])
def test_a_revoked_holder_leaves_its_successor_alone(client, server, name, pool, wrap):
    block = client.lock(name, wait=PATIENCE)

    def user():
        with wrap(block) as grant:
            yield grant

    revoked = user()
    successor = user()
    next(revoked)
    server.revoke(name, now=True)
    grant = pool.submit(next, successor).result(PATIENCE)
    with pytest.raises(holdfast.LockLost, match="revoked"):
        next(revoked)
    assert is_held(grant)
    assert next(successor, None) is None and server.is_free(name)


@pytest.mark.backends("psycopg2")
def test_an_ambiguous_exit_releases_nothing(client, name):
    # It released the oldest grant, whose work could still be running.
    block = client.lock(name, limit=3)
    with block as own:
        oldest = in_new_thread(block.__enter__)
        newest = block.__enter__()
        with pytest.raises(holdfast.Invalid, match="once for each use"):
            in_new_thread(block.__exit__, None, None, None)
        assert is_held(own) and is_held(newest) and is_held(oldest)
        block.__exit__(None, None, None)
        assert is_held(oldest) and not is_held(newest)
        in_new_thread(block.__exit__, None, None, None)
        assert is_held(own) and not is_held(oldest)


@pytest.mark.parametrize(
    "kind, method",
    [
        (holdfast.Grant, "release_async"),
        (holdfast.LockSet, "release_async"),
        (holdfast.Client, "acquire_async"),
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
