"""Ten times the locks take at most 13 times the steps.

Each test counts the lines that run in the files where a step could go through all
holds or calls.
"""

import asyncio
import gc
import itertools
import json
import queue
import sys

import pytest
from support import PATIENCE, server_in_memory, until

import holdfast.testing
from holdfast._engine.schedule import Schedule, Statement
from holdfast._rpc.transport import Call
from holdfast._runtime import native, worker
from holdfast._session import loan

NESTING = ("_acquisition.py", "nesting.py", "holds.py")
DOUBLE = ("_memory.py", "testing.py")


@pytest.fixture(scope="module")
def node(resources):
    with server_in_memory() as running:
        yield running


@pytest.fixture
def check_growth(monkeypatch):
    """Return a function that checks `run(size)`. Clients must start after this."""
    counted, lines = (), itertools.count()
    start_thread = native._start_new_thread

    def count(frame, event, arg):
        next(lines)
        return count

    def trace(frame, event, arg):
        return count if frame.f_code.co_filename.endswith(counted) else None

    def start_traced(function, arguments):
        start_thread(lambda: (sys.settrace(trace), function()), ())

    def check(run, *files):
        nonlocal counted
        counted, costs = files, []
        sys.settrace(trace)
        try:
            for size in (20, 200):
                before = next(lines)
                run(size)
                costs.append(next(lines) - before)
        finally:
            sys.settrace(None)
        assert 20 < costs[0] and costs[1] <= 13 * costs[0]

    monkeypatch.setattr(native, "_start_new_thread", start_traced)
    monkeypatch.setattr(worker, "TICK_SECONDS", 3600)  # their number depends on time
    return check


@pytest.fixture
def double():
    return holdfast.testing.Service()


def hold_together(blocks, rounds=1):
    """Enter the blocks in tasks, which leave when one round of them is inside."""

    async def hold(block, barrier):
        async with block:
            await barrier.wait()

    async def main():
        barrier = asyncio.Barrier(len(blocks) // rounds)
        await asyncio.gather(*[hold(block, barrier) for block in blocks])

    asyncio.run(main())


def test_tasks_with_a_lock_each(check_growth, client, name):
    def run(size):
        hold_together([client.lock(f"{name} {i}") for i in range(size)])

    check_growth(run, *NESTING, "session.py", "request.py", "frames.py")


def test_tasks_that_share_a_block(check_growth, double):
    with double.client(ttl=3600) as client:
        block = client.lock("a", shared=True)
        check_growth(lambda size: hold_together([block] * size), "_block.py")


@pytest.mark.parametrize("files", [NESTING, DOUBLE], ids=["client", "double"])
@pytest.mark.parametrize("shared", [True, False], ids=["shared", "semaphore"])
def test_holders_and_waiters_of_one_lock(check_growth, double, shared, files):
    async def hold(options, inside, leave):
        async with client.lock("a", **options):
            inside.release()
            await leave.wait()

    async def main(size):
        options = {"shared": True} if shared else {"limit": size}
        inside, leave = asyncio.Semaphore(0), asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            for number in range(2 * size):
                tasks.create_task(hold(options, inside, leave))
                await (inside.acquire() if number < size else asyncio.sleep(0))
            leave.set()

    with double.client(ttl=3600) as client:
        check_growth(lambda size: asyncio.run(main(size)), *files)


@pytest.mark.parametrize("in_task", [False, True])
def test_a_caller_finds_its_own_among_many_holds(double, pool, in_task):
    def enter():
        with client.lock("a", limit=20):
            enter()

    async def enter_async():
        async with client.lock("a", limit=20):
            await enter_async()

    with double.client(ttl=3600) as client, pytest.raises(holdfast.HeldByYou):
        if in_task:
            asyncio.run(asyncio.wait_for(enter_async(), PATIENCE))
        else:
            pool.submit(enter).result(PATIENCE)


@pytest.mark.parametrize("in_task", [False, True])
def test_a_wait_behind_many_own_grants_is_logged(double, caplog, in_task):
    async def acquire(**options):
        if in_task:
            return await client.acquire_async("a", limit=20, **options)
        return client.acquire("a", limit=20, **options)

    async def main():
        grants = [await acquire() for _ in range(20)]
        while "waiting for itself" not in caplog.text:
            with pytest.raises(holdfast.Busy):
                await acquire(wait=0.3)
            await asyncio.sleep(0)  # for the timeout
        for grant in grants:
            grant.release()

    with double.client(ttl=3600) as client:
        asyncio.run(asyncio.wait_for(main(), PATIENCE))


def test_acquires_beside_a_revoked_grant(check_growth, client, server, name):
    async def main(size):
        grants = [await client.acquire_async(f"{name} {i}") for i in range(size)]
        for grant in grants:
            await grant.release_async()

    revoked = client.acquire(name)
    server.revoke(name)
    revoked._session._renewal.renew_now()
    assert revoked.wait_lost(PATIENCE)
    check_growth(lambda size: asyncio.run(main(size)), "session.py")
    revoked.release()


def test_a_set_with_a_gate_and_a_listener(check_growth, double):
    class Gate:
        def arm(self, grant):
            grant.check()

    def run(size):
        with client.lock_all(map(str, range(size)), arm=[Gate()]) as locks:
            locks.on_lost(print)

    with double.client(ttl=3600) as client:
        check_growth(run, "_grant.py")


@pytest.mark.parametrize("backend", ["double", "psycopg"])
def test_runs_of_many_locks(check_growth, double, backend, connect, name):
    def run(size):
        names = [f"{name} {size} {i}" for i in range(size)]
        hold_together([client.lock(each, once_for="key") for each in names])

    with double.client(ttl=3600) if backend == "double" else connect() as client:
        check_growth(run, "calls.py", *DOUBLE)


def test_many_keys_of_one_lock_in_the_double(check_growth, double):
    def run(size):
        blocks = [client.lock("a", once_for=f"{size} {i}") for i in range(size)]
        hold_together(blocks, rounds=size)

    with double.client(ttl=3600) as client:
        check_growth(run, *DOUBLE)


def test_ticks_and_losses_in_the_double(check_growth, double):
    def run(size):
        grants = [client.acquire(f"{size} {i}") for i in range(size)]
        for grant in grants:
            double.lose(grant.name)
            double._core.advance()

    with double.client(ttl=3600) as client:
        check_growth(run, *DOUBLE)


def test_acquires_after_refusals_of_a_busy_server(check_growth, client, name):
    def refuse_all(size, done):
        channel = client._state().current._channel
        for number in range(size):
            call = Call("Acquire", "", print)
            call.lock = str(number)
            channel.send(call)
            frame = {"id": str(call.key), "error": {"kind": "overloaded"}}
            channel._stream.handle(json.dumps(frame).encode() + b"\n")
        done.put(len(channel._deferred))
        channel.forget_all()
        channel._stream.lines.clear()

    def run(size):
        client.acquire(name).release(failed=True)
        until(lambda: not client._state().current._channel._deferred)
        done = queue.Queue()
        client._state().worker.post(refuse_all, size, done)
        assert done.get(timeout=PATIENCE) == size

    check_growth(run, "frames.py")


def test_statements_that_cannot_share_a_transaction(check_growth):
    def run(size):
        schedule = Schedule()
        for number in range(20 * size):
            schedule.add(Statement("calls", {}, str(number), 1, print, True))
        while batch := schedule.next([], 0):
            schedule.remove(*batch)

    check_growth(run, "_engine/schedule.py")


def test_a_loan_carries_few_holds(client, name, monkeypatch):
    monkeypatch.setattr(worker, "TICK_SECONDS", 3600)
    sizes, record = [], loan.Loan._record

    def measure(self, previous, step):
        sizes.append(len(step.acquired) + len(step.released))
        return record(self, previous, step)

    monkeypatch.setattr(loan.Loan, "_record", measure)
    for grant in [client.acquire(f"{name} {i}") for i in range(200)]:
        grant.release()
    assert max(sizes) <= 32


def test_a_release_keeps_few_objects_alive(client, server, name):
    """With 10,000 locks, full collections cost more than all else."""

    def count_objects():
        gc.collect()
        return len(gc.get_objects())

    async def main():
        grants = [await client.acquire_async(f"{name} {i}") for i in range(200)]
        before = count_objects()
        server.pause()
        try:
            releases = asyncio.gather(*[grant.release_async() for grant in grants])
            await asyncio.sleep(0)
            until(lambda: not grants[0]._session.holds)
            return count_objects() - before
        finally:
            server.resume()
            await releases

    assert asyncio.run(main()) <= 200 * 20


def test_a_hold_is_found_beside_many_lost_ones(double):
    """The index of a lock with many holds left out the exclusive ones."""
    client, lost = double.client(), []
    for _ in range(12):
        lost.append(client.acquire("x", wait=0))
        double.lose("x")
        with pytest.raises(holdfast.LockLost):
            lost[-1].check()
    client.close(grace=0)
