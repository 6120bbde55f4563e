"""A run-once call returned False for work that was running, had failed or was lost."""

import asyncio
import contextlib
import json
import math
import pickle
import types

import pytest
from engine import VARIANTS
from support import PATIENCE, REPOSITORY, in_full_tier, until

import holdfast
import holdfast.testing
from holdfast._engine.pool import Pool
from holdfast._runtime.callbacks import await_callbacks

TABLE = REPOSITORY / "clients/conformance/testdata/run-once.json"
CASES = json.loads(TABLE.read_text())["cases"]
WAITS = {"none": None, "zero": 0, "short": 0.2, "long": PATIENCE}
KEY = "monday"

everywhere = pytest.mark.parametrize(
    "backend", ["server", "double", VARIANTS[0], *in_full_tier(VARIANTS[1])]
)
both_styles = pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])


@pytest.fixture
def double(backend):
    return holdfast.testing.Service() if backend == "double" else None


@pytest.fixture
def connect(connect, double):
    with contextlib.ExitStack() as clients:

        def of_double(**options):
            return clients.enter_context(double.client(ttl=3600, **options))

        yield of_double if double else connect


@pytest.fixture
def end(double, server):
    """End a run in one of the table's ways."""

    def end_run(grant, how):
        if how in ("lost", "is-lost") and double:
            double.lose(grant.name)
        elif how in ("lost", "is-lost"):
            server.revoke(grant.name, now=True)
        with contextlib.suppress(holdfast.LockLost):
            grant.release(failed=how not in ("succeeded", "succeeds"))

    return end_run


def call(client, is_async, name, work, **options):
    if is_async:
        return asyncio.run(client.run_once_for_async(name, KEY, work, **options))
    return client.run_once_for(name, KEY, work, **options)


def awaits_logged(caplog, name):
    lines = [line for line in caplog.messages if name in line]
    return sum("skip_running" in line for line in lines)


def check(case, result, worked):
    assert len(worked) == (case["result"] == "ran")
    if isinstance(result, bool):
        assert case["result"] == ("ran" if result else "skipped")
        return
    error = pickle.loads(pickle.dumps(result))
    assert error.kind == case["result"]
    assert (error.run and error.run.outcome) == case.get("run")
    # The advice was a note, which str() leaves out, and a busy lock had none.
    if case["key"] != "own" and case.get("run") != "running":
        assert "the work is not done" in str(error)
    if case.get("says"):
        assert "wait" in str(error) and "skip_running" in str(error)


@everywhere
@both_styles
@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_the_contract(case, is_async, client, other, name, pool, end, caplog):
    options = {"wait": WAITS[case["wait"]]}
    if "option" in case:
        options[case["option"]] = True
    worked, results = [], []

    def attempt(_=None):
        try:
            results.append(call(client, is_async, name, worked.append, **options))
        except holdfast.HoldfastError as error:
            results.append(error)

    if case["key"] == "own":
        assert client.run_once_for(name, KEY, attempt)
    elif case["key"] == "free":
        attempt()
    elif case["key"] in ("running", "other"):
        grant = other.acquire(name, once_for=KEY if case["key"] == "running" else "b")
        done = pool.submit(attempt)
        if "then" in case:
            until(lambda: awaits_logged(caplog, name) or other.inspect(name).waiters)
            assert not results
            end(grant, case["then"])
        done.result(PATIENCE)
        end(grant, "succeeds")
    else:
        end(other.acquire(name, once_for=KEY), case["key"])
        attempt()
    check(case, results[0], worked)


@everywhere
def test_callers_with_an_endless_wait_all_learn_the_outcome(
    client, other, name, pool, caplog
):
    with other.lock(name, once_for=KEY):
        calls = [
            pool.submit(call, client, False, name, pytest.fail, wait=math.inf)
            for _ in range(5)
        ]
        until(lambda: awaits_logged(caplog, name) == 5)
    assert [each.result(PATIENCE) for each in calls] == [False] * 5
    await_callbacks(PATIENCE)
    assert awaits_logged(caplog, name) == 5


@everywhere
def test_another_thread_of_the_client_is_not_inside_the_work(
    client, name, pool, caplog
):
    def work(grant):
        skip = pool.submit(call, client, False, name, pytest.fail, skip_running=True)
        assert skip.result(PATIENCE) is False
        calls.append(pool.submit(call, client, False, name, pytest.fail, wait=PATIENCE))
        until(lambda: awaits_logged(caplog, name))

    calls = []
    assert client.run_once_for(name, KEY, work)
    assert calls[0].result(PATIENCE) is False


def test_a_task_that_the_work_starts_is_inside_it(client, name):
    async def work(grant):
        inner = client.run_once_for_async(name, KEY, pytest.fail, wait=PATIENCE)
        await asyncio.create_task(inner)

    with pytest.raises(holdfast.HeldByYou):
        call(client, True, name, work)


@everywhere
def test_a_holder_that_cannot_arm_leaves_the_key_to_a_waiter(client, other, name, pool):
    class Broken:
        def arm(self, grant):
            calls.append(pool.submit(client.run_once_for, name, KEY, id))
            until(lambda: calls[0].done() or client.inspect(name).waiters)
            raise ZeroDivisionError

    calls = []
    with pytest.raises(ZeroDivisionError):
        other.run_once_for(name, KEY, pytest.fail, arm=[Broken()])
    assert calls[0].result(PATIENCE) is True


@everywhere
def test_a_retry_that_cannot_get_the_lock_is_busy(client, other, name, end):
    end(other.acquire(name, once_for=KEY), "failed")
    with other.lock(name, once_for="b"):
        with pytest.raises(holdfast.Busy, match="the work is not done") as caught:
            call(client, False, name, pytest.fail, wait=0, retry_failed=True)
    assert caught.value.run.outcome == "failed"
    with other.lock(name, once_for=KEY, retry_failed=True):
        assert not call(client, False, name, pytest.fail, wait=0, retry_failed=True)
        with pytest.raises(holdfast.Busy) as caught:
            call(client, False, name, pytest.fail, wait=0.05, retry_failed=True)
    assert caught.value.run.outcome == "running"


def test_the_limit_on_waits_is_no_skip(connect, other, server, name, pool):
    client = connect(max_waits=1)
    with other.lock(name, once_for=KEY), other.lock(name + " 2"):
        waiter = pool.submit(client.acquire, name + " 2")
        server.await_waiters(name + " 2", 1)
        with pytest.raises(holdfast.Limit, match="max_waits"):
            call(client, False, name, pytest.fail, wait=PATIENCE)
    waiter.result(PATIENCE).release()


@pytest.mark.parametrize("skip, retry", [(True, True), ("yes", False)])
def test_skip_running_is_checked(client, name, skip, retry):
    with pytest.raises(holdfast.Invalid, match="skip_running"):
        call(client, False, name, pytest.fail, skip_running=skip, retry_failed=retry)


@both_styles
def test_a_run_that_a_failover_erases_is_not_taken_over(
    lockdb, client, other, pool, caplog, end, is_async
):
    grant = other.acquire("a", once_for=KEY)
    waiter = pool.submit(call, client, is_async, "a", pytest.fail, wait=PATIENCE)
    until(lambda: awaits_logged(caplog, "'a'"))
    lockdb.sql("DELETE FROM holdfast.holdfast_request WHERE state = 'held'")
    assert waiter.exception(PATIENCE).run.outcome == "lost"
    end(grant, "fails")
    assert client.run_once_for("a", "tuesday", id, wait=PATIENCE)


def test_duplicates_wait_outside_the_queue_and_share_their_calls(
    lockdb, client, other, pool, monkeypatch, caplog
):
    """In the queue, a duplicate that was killed blocked the next key for a TTL.

    Each duplicate also made three calls of its own.
    """
    submit, queries, polls = Pool.submit, [], []

    def record(self, statement):
        if statement.arguments.get("await_outcome"):
            polls.append(statement.arguments["lane"])
        elif statement.query != "keepalive":
            queries.append(statement.query)
        submit(self, statement)

    async def duplicates():
        run = client.run_once_for_async
        calls = [run("a", KEY, pytest.fail, wait=PATIENCE) for _ in range(500)]
        return await asyncio.gather(*calls)

    monkeypatch.setattr(Pool, "submit", record)
    monkeypatch.setattr("holdfast._engine.channel._OUTCOME_SECONDS", 0.01)
    with other.lock("a", once_for=KEY):
        results = pool.submit(asyncio.run, duplicates())
        until(lambda: awaits_logged(caplog, "'a'") == 500)
        seen = len(polls)
        until(lambda: len(polls) >= seen + 10)
        assert lockdb.lock("a")["queue"] == []
    assert results.result(PATIENCE) == [False] * 500
    assert len(set(polls)) <= 2
    # A burst takes a few, unless this thread stalls.
    assert queries.count("calls") < 250


def test_duplicates_that_stop_waiting_share_their_transactions(
    lockdb, client, other, pool, monkeypatch, caplog
):
    """One that had never had its turn was withdrawn in a transaction of its own."""
    submit, drops = Pool.submit, []

    def record(self, statement):
        if statement.arguments.get("action") == "drop":
            drops.append((statement.subject, statement.is_isolated))
        submit(self, statement)

    async def duplicates():
        run = client.run_once_for_async
        calls = [run("a", KEY, pytest.fail, wait=PATIENCE) for _ in range(20)]
        tasks = [asyncio.create_task(each) for each in calls]
        await asyncio.to_thread(until, lambda: awaits_logged(caplog, "'a'") == 21)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    with other.lock("a", once_for=KEY):
        first = pool.submit(call, client, False, "a", pytest.fail, wait=PATIENCE)
        until(lambda: awaits_logged(caplog, "'a'") == 1)
        monkeypatch.setattr(Pool, "submit", record)
        asyncio.run(duplicates())
        until(lambda: drops)
        assert set(drops) == {("a", False)}
    assert first.result(PATIENCE) is False


def test_a_waiter_learns_that_the_holder_has_died(lockdb, client, other, pool, caplog):
    grant = other.acquire("a", once_for=KEY)
    waiter = pool.submit(call, client, False, "a", pytest.fail, wait=PATIENCE)
    until(lambda: awaits_logged(caplog, "'a'"))
    lockdb.sql(
        """UPDATE holdfast.holdfast_session SET heard = now() - 2 * ttl WHERE id IN
        (SELECT session FROM holdfast.holdfast_request WHERE state = 'held')"""
    )
    assert waiter.exception(PATIENCE).run.outcome == "lost"
    with contextlib.suppress(holdfast.LockLost):
        grant.release(failed=True)


@everywhere
def test_work_that_releases_itself_as_failed_is_not_done(client, name):
    def work(grant):
        grant.release(failed=True)

    with pytest.raises(holdfast.Closed, match="as failed"):
        client.run_once_for(name, KEY, work)
    assert client.run_once_for(name, "next", lambda grant: grant.release(failed=False))


def test_async_work_that_handles_its_last_error_has_succeeded(client, name):
    """A task that is written in Python resumes work inside an except clause."""

    @types.coroutine
    def drive(coroutine):
        try:
            awaited = coroutine.send(None)
            while True:
                try:
                    yield awaited
                except OSError as error:
                    awaited = coroutine.throw(error)
                else:
                    awaited = coroutine.send(None)
        except StopIteration as end:
            return end.value

    async def work(grant):
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        loop.call_soon(future.set_exception, OSError())
        with contextlib.suppress(OSError):
            await future

    async def main():
        return await drive(client.run_once_for_async(name, KEY, work))

    assert asyncio.run(main())
    assert not client.run_once_for(name, KEY, pytest.fail)
