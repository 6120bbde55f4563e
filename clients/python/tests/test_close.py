"""Work that ignores `close` keeps its locks. They used to be freed after the grace."""

import asyncio
import contextlib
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


@pytest.mark.parametrize("way", [in_block, in_set, in_job, in_term, in_task])
def test_work_keeps_its_lock_until_it_returns(client, other, name, pool, way):
    handle = client.acquire(name + " handle")
    with running(pool, way, client, name) as grant:
        client.close(grace=GRACE)
        client.close(grace=10 * PATIENCE)  # it does not wait again
        for told in grant, handle:
            with pytest.raises(holdfast.LockLost, match="closed"):
                told.check()
        other.acquire(handle.name, wait=PATIENCE).release()
        with pytest.raises(holdfast.Busy):
            other.acquire(name, wait=0.2)
    other.acquire(name, wait=PATIENCE).release()
    until(lambda: not client._state().worker.running)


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
