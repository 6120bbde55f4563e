"""A grant belongs to its handle or its with statement, not to a thread or task."""

import asyncio
import concurrent.futures
import contextlib
import gc
import queue
import threading
from unittest import mock

import anyio.to_thread
import pytest
from support import PATIENCE, finish, start_python, until

import holdfast
from holdfast._session import frameworks, nesting

pytestmark = pytest.mark.backends


def test_a_dependency_moves_between_pooled_threads(client, name):
    """FastAPI runs each half of a generator on whichever thread is free."""
    total = 0

    @contextlib.contextmanager
    def dependency():
        with client.lock(name) as grant:
            yield grant

    async def request(entering, leaving):
        nonlocal total
        run, manager = asyncio.get_running_loop().run_in_executor, dependency()
        await run(entering, manager.__enter__)
        seen = total
        await asyncio.sleep(0)
        total = seen + 1
        await run(leaving, manager.__exit__, None, None, None)

    async def main():
        with concurrent.futures.ThreadPoolExecutor(2) as entering:
            with concurrent.futures.ThreadPoolExecutor(2) as leaving:
                await asyncio.gather(*(request(entering, leaving) for _ in range(40)))

    asyncio.run(main())
    assert total == 40


def test_waiters_leave_a_thread_of_each_loops_pool(client, name):
    """AnyIO 4.17 shares its threads between loops, and no longer shows their loop."""

    def acquire():
        return client.acquire(name, wait=PATIENCE)

    async def request():
        grant = await anyio.to_thread.run_sync(acquire)
        await anyio.to_thread.run_sync(grant.release)

    async def main():
        anyio.to_thread.current_default_thread_limiter().total_tokens = 1
        await asyncio.gather(request(), request())

    for _ in range(2):
        asyncio.run(main())


def test_a_pooled_holder_does_not_wait_for_its_loop(client, other, name):
    """The loop may be blocked on the lock that the thread holds."""
    holding, blocked = threading.Event(), threading.Event()

    def job():
        with client.lock(name):
            holding.set()
            assert blocked.wait(PATIENCE)
            with pytest.raises(holdfast.Busy):
                client.acquire(f"{name}/inner", wait=0.3)

    async def main():
        running = asyncio.create_task(anyio.to_thread.run_sync(job))
        assert await asyncio.to_thread(holding.wait, PATIENCE)
        blocked.set()
        with client.lock(name, wait=PATIENCE):
            pass
        await running

    with other.lock(f"{name}/inner"):
        asyncio.run(main())


def test_a_pooled_job_does_not_wait_for_its_loop(client, name):
    """It hung if the loop was blocked on a mutex that the job held."""
    mutex, holding, blocked = threading.Lock(), threading.Event(), threading.Event()

    def job():
        with mutex:
            holding.set()
            assert blocked.wait(PATIENCE)
            client.acquire(name).release()

    async def main():
        running = asyncio.create_task(anyio.to_thread.run_sync(job))
        assert await asyncio.to_thread(holding.wait, PATIENCE)
        blocked.set()
        assert mutex.acquire(timeout=PATIENCE / 4)
        await running

    asyncio.run(main())


@pytest.mark.needs_server
def test_anyio_still_shows_the_loop_of_a_pooled_thread():
    """This reads a private variable. Without it, waiters can fill FastAPI's pool."""

    async def main():
        loop = await anyio.to_thread.run_sync(frameworks._pool_loop)
        assert loop is asyncio.get_running_loop()
        assert await asyncio.to_thread(frameworks._pool_loop) is None

    for _ in range(2):  # the threads serve one loop after the other
        asyncio.run(main())


def test_a_thread_may_wait_for_a_handle_that_it_acquired(client, server, name):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        first = pool.submit(client.acquire, name).result(PATIENCE)
        second = pool.submit(client.acquire, name)
        server.await_waiters(name, 1)
        first.release()
        second.result(PATIENCE).release()


@pytest.mark.parametrize("through_stack", [False, True])
def test_a_shared_block_releases_only_its_own_grant(
    client, server, name, pool, through_stack
):
    block = client.lock(name)

    def user():
        if through_stack:
            with contextlib.ExitStack() as stack:
                yield stack.enter_context(block)
        else:
            with block as grant:
                yield grant

    revoked, successor = user(), user()
    next(revoked)
    server.revoke(name, now=True)
    grant = pool.submit(next, successor).result(PATIENCE)
    with pytest.raises(holdfast.LockLost, match="revoked"):
        pool.submit(next, revoked).result(PATIENCE)
    grant.check()
    assert server.lock(name)["holders"][0]["token"] == grant.token
    assert next(successor, None) is None and server.is_free(name)


def test_nesting_is_reported_through_wrappers(client, name, pool):
    @contextlib.contextmanager
    def locked():
        with client.lock(name):
            yield

    @contextlib.asynccontextmanager
    async def locked_async():
        async with client.lock(name):
            yield

    def nest():
        with locked(), pytest.raises(holdfast.HeldByYou), locked():
            pytest.fail("the block ran")
        with pytest.raises(holdfast.HeldByYou):
            recurse()

    @locked()
    def recurse():
        recurse()

    async def block_the_loop():
        client.acquire(name)

    async def nest_async():
        async with locked_async():
            with pytest.raises(holdfast.HeldByYou):
                await client.acquire_async(name)
            with pytest.raises(holdfast.HeldByYou):
                await asyncio.create_task(block_the_loop())

    pool.submit(nest).result(PATIENCE)
    pool.submit(asyncio.run, nest_async()).result(PATIENCE)


def test_tasks_of_a_holder_are_reviewed_once(client, name, monkeypatch):
    """Each woke again and again, so that 10,000 of them kept the loop busy."""
    monkeypatch.setattr(nesting, "REVIEW_SECONDS", 0.001)
    review = mock.Mock(wraps=nesting.review)
    monkeypatch.setattr(nesting, "review", review)

    async def take():
        async with client.lock(name):
            pass

    async def main():
        async with client.lock(name):
            tasks = [asyncio.create_task(take()) for _ in range(20)]
            await asyncio.to_thread(until, lambda: review.call_count >= len(tasks))
        await asyncio.gather(*tasks)

    asyncio.run(main())
    assert review.call_count == 20


def test_possible_nesting_waits_and_is_logged(client, name, pool, caplog, monkeypatch):
    """Other code may release these holds, so it would be wrong to raise."""
    monkeypatch.setattr("holdfast._session.nesting.REVIEW_SECONDS", 0.01)
    releases = queue.Queue()

    def through_a_handle():
        releases.put(client.acquire(name).release)
        client.acquire(name).release()

    def through_a_moved_stack():
        with contextlib.ExitStack() as stack:
            stack.enter_context(client.lock(name))
            releases.put(stack.pop_all().close)
            stack.enter_context(client.lock(name))

    async def in_a_task():
        releases.put((await client.acquire_async(name)).release)
        async with client.lock(name):
            pass

    def through_a_task():
        asyncio.run(in_a_task())

    def with_a_limit():
        with client.lock(name) as grant:
            releases.put(grant.release)
            client.acquire(name, wait=PATIENCE).release()

    async def await_helper(start):
        async with client.lock(name) as grant:
            releases.put(grant.release)
            await (await asyncio.create_task(start())).release_async()

    for work in (
        through_a_handle,
        through_a_moved_stack,
        through_a_task,
        with_a_limit,
        lambda: asyncio.run(await_helper(lambda: client.acquire_async(name))),
        lambda: asyncio.run(
            await_helper(lambda: asyncio.to_thread(client.acquire, name))
        ),
    ):
        caplog.clear()
        done = pool.submit(work)
        until(lambda: name in caplog.text and "not reentrant" in caplog.text)
        releases.get(timeout=PATIENCE)()
        done.result(PATIENCE)


def test_the_only_thread_cannot_wait_for_its_own_handle(name):
    code = f"""
    import asyncio
    client, name = holdfast.Client(ttl=3600), {name!r}
    async def in_a_task():
        return await client.acquire_async(name), await client.acquire_async(name)
    for twice in (
        lambda: (client.acquire(name), client.acquire(name)),
        lambda: asyncio.run(in_a_task()),
        lambda: (client.acquire(name).token, client.acquire(name)),  # a dropped grant
    ):
        try:
            twice()
        except holdfast.HeldByYou:
            print("refused")
        name += "+"
    """
    assert finish(start_python(code))[0] == 3 * "refused\n"


def test_a_block_that_is_entered_by_hand_outlives_its_exit_method(client, name):
    block = client.lock(name)
    leave = block.__exit__
    grant = block.__enter__()
    del leave
    grant.check()
    block.__exit__(None, None, None)


def test_a_grant_that_is_not_kept_keeps_its_lock(connect, server, name, caplog):
    """Its lock was freed after a TTL, under the running program."""
    client, causes = connect(), queue.Queue()
    client.acquire(name).on_lost(lambda error: causes.put(error.cause))
    until(lambda: gc.collect() >= 0 and "garbage-collected" in caplog.text)
    client.acquire(name + " 2").release()  # the worker has handled the collection
    assert causes.empty() and not server.is_free(name)
    client.close()
    assert causes.get(timeout=PATIENCE) == "closed"
    until(lambda: server.is_free(name))


def test_a_held_lock_keeps_what_its_callback_uses(client, name, tmp_path):
    """Collecting a dropped grant must not close the files of its callback."""
    written = queue.Queue()

    def start():
        grant, file = client.acquire(name), (tmp_path / "control").open("w")

        def stop(error):
            with file:
                written.put(file.write(grant.name))

        grant.on_lost(stop)

    start()
    gc.collect()
    client.close()
    assert written.get(timeout=PATIENCE) == len(name)


@pytest.mark.parametrize("is_async", [False, True])
def test_the_release_reveals_a_revocation(client, server, name, is_async):
    """It returned normally, so the program took its work for protected."""
    grant = client.acquire(name)
    server.revoke(name, now=True)
    with pytest.raises(holdfast.LockLost, match="revoked"):
        asyncio.run(grant.release_async()) if is_async else grant.release()
    grant.release()


@pytest.mark.needs_server
def test_close_waits_for_blocks_and_keeps_a_lock_delay(connect, server, name, pool):
    client, entered, leave = connect(ttl=12), queue.Queue(), queue.Queue()

    def work():
        with client.lock(name) as grant:
            entered.put(grant)
            leave.get(timeout=PATIENCE)

    delayed = client.acquire(name + " delayed", lock_delay=3600)
    working = pool.submit(work)
    grant = entered.get(timeout=PATIENCE)
    closing = pool.submit(client.close, grace=PATIENCE)
    assert grant.wait_lost(PATIENCE) and delayed.wait_lost(PATIENCE)
    assert not server.is_free(name) and not closing.done()
    leave.put(None)
    closing.result(PATIENCE)
    assert working.exception(PATIENCE).cause == "closed" and server.is_free(name)
    server.expel(server.lock(delayed.name)["holders"][0]["sessionId"])
    assert server.lock(delayed.name)["closedCause"] == "lock-delay"
