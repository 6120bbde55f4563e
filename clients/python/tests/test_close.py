"""Work that ignores `close` keeps its locks. They used to be freed after the grace."""

import asyncio
import contextlib
import gc
import queue
import signal
import threading

import pytest
from support import PATIENCE, finish, start_python, until

import holdfast

pytestmark = pytest.mark.backends("psycopg2")
GRACE = 0.05


def in_block(client, name, work):
    with client.lock(name) as grant:
        work(grant)


def in_set(client, name, work):
    with client.lock_all([name, name + " too"]) as locks:
        work(locks)


def in_job(client, name, work):
    client.run_once_for(name, "monday", work)


def in_term(client, name, work):
    client.lead(name, work)


def in_task(client, name, work):
    async def main():
        async with client.lock(name) as grant:
            thread = asyncio.create_task(asyncio.to_thread(work, grant))
            while not thread.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([thread])

    asyncio.run(main())


@contextlib.contextmanager
def running(pool, way, client, name):
    """Yield the grant of work that returns only when the block is left."""
    entered, leave = queue.Queue(), threading.Event()

    def work(grant):
        entered.put(grant)
        leave.wait(PATIENCE)

    working = pool.submit(way, client, name, work)
    try:
        yield entered.get(timeout=PATIENCE)
    finally:
        leave.set()
    error = working.exception(PATIENCE)
    assert error is None if way is in_term else error.cause == "closed"


def is_held(other, name):
    return bool(other.inspect(name).holders)


@pytest.mark.parametrize("way", [in_block, in_set, in_job, in_term, in_task])
def test_work_keeps_its_lock_until_it_returns(client, other, name, pool, way):
    handle = client.acquire(name + " handle")
    with running(pool, way, client, name) as grant:
        client.close(grace=GRACE)
        client.close(grace=10 * PATIENCE)  # it does not wait again
        for told in grant, handle:
            with pytest.raises(holdfast.LockLost, match="closed"):
                told.check()
        handle.release()
        other.acquire(handle.name, wait=PATIENCE).release()
        with pytest.raises(holdfast.Busy):
            other.acquire(name, wait=0.2)
    other.acquire(name, wait=PATIENCE).release()
    until(lambda: not client._state().worker.running)


def test_a_grant_keeps_its_lock_until_its_release(client, other, name, caplog):
    grant = client.acquire(name)
    for _ in range(2):
        client.close(grace=10 * PATIENCE)  # it does not wait for a grant
    with pytest.raises(holdfast.LockLost, match="closed"):
        grant.check()
    assert is_held(other, name)
    grant.release()
    other.acquire(name, wait=PATIENCE).release()
    until(lambda: not client._state().worker.running)
    [warning] = until(lambda: [text for text in caplog.messages if name in text])
    assert "keeps these locks" in warning


def test_one_warning_names_the_locks_of_all_sessions(connect, name, pool, caplog):
    def in_scheduled_job(client, name, work):
        client.run_once_for(name, holdfast.Schedule("0 0 1 1 *", "UTC"), work)

    client = connect(ttl=None)  # a schedule then has a session of its own
    grant = client.acquire(name + " handle")
    with running(pool, in_scheduled_job, client, name):
        client.close(grace=GRACE)
        [warning] = until(lambda: [text for text in caplog.messages if "keeps" in text])
    assert f"{name!r}, {grant.name!r}" in warning


def dropped_grant(client, name):
    return [client.acquire(name)].clear


def dropped_block(client, name):
    block = client.lock(name)
    type(block).__enter__(block)
    return [block].clear


def closed_loop(client, name):
    async def work():
        async with client.lock(name):
            loop.stop()
            await asyncio.Event().wait()

    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)  # the task is left pending
    task = loop.create_task(work())
    loop.run_forever()
    return lambda: task.get_loop().close()


@pytest.mark.parametrize("way", [dropped_grant, dropped_block, closed_loop])
@pytest.mark.parametrize("when", ["before", "after"])
def test_a_lock_that_nothing_can_release_is_freed(client, other, name, way, when):
    abandon = way(client, name)
    if when == "after":
        client.close(grace=GRACE)
        assert is_held(other, name)
    abandon()
    gc.collect()
    if when == "before":
        client.close(grace=10 * PATIENCE)  # it does not wait either
    other.acquire(name, wait=PATIENCE).release()


@pytest.mark.parametrize("close", ["client.close()", "atexit.register(client.close)"])
def test_a_grant_is_freed_when_no_thread_is_left(other, name, close):
    program = start_python(
        f"""
        import atexit
        client = holdfast.Client(ttl=3600)
        grant = client.acquire({name!r})
        {close}
        """
    )
    finish(program)
    other.acquire(name, wait=PATIENCE).release()


def test_the_lock_is_renewed_meanwhile(connect, name, pool):
    client = connect(ttl=12)
    with running(pool, in_block, client, name) as grant:
        client.close(grace=GRACE)
        deadline = grant._lease._deadline
        until(lambda: grant._lease._deadline > deadline or grant._lease.loss())
        assert grant._lease.loss() is None


@pytest.mark.parametrize("graces", [[0], [GRACE, 0]])
def test_a_grace_of_0_frees_every_lock(client, other, name, pool, graces):
    with running(pool, in_block, client, name):
        for grace in graces:
            client.close(grace=grace)
        other.acquire(name, wait=PATIENCE).release()


def test_a_block_that_closes_its_client_keeps_its_lock(client, other, name):
    with pytest.raises(holdfast.LockLost, match="closed"), client.lock(name):
        client.close(grace=10 * PATIENCE)  # as a signal handler does
        with pytest.raises(holdfast.Busy):
            other.acquire(name, wait=0.2)
    other.acquire(name, wait=PATIENCE).release()


def test_the_process_can_exit_under_running_work(other, name):
    program = start_python(
        f"""
        import signal, threading
        client, is_told = holdfast.Client(ttl=3600), threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: is_told.set())

        def work():
            with client.lock({name!r}):
                print("working")
                threading.Event().wait()

        threading.Thread(target=work, daemon=True).start()
        while not is_told.wait(0.01):
            pass
        client.close(grace={GRACE})
        """
    )
    assert program.stdout.readline() == "working\n"
    program.send_signal(signal.SIGTERM)
    finish(program)
    with pytest.raises(holdfast.Busy):  # until its TTL has passed
        other.acquire(name, wait=0)
