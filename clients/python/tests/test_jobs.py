"""The outcomes of jobs, and elections that survive their work's errors."""

import asyncio
import pickle
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PACKAGE, PATIENCE, cli, imports, until

import holdfast

pytestmark = pytest.mark.backends("psycopg2")


def last_run(client, name):
    with pytest.raises(holdfast.Closed) as caught:
        client.acquire(name, once_for="monday")
    return pickle.loads(pickle.dumps(caught.value)).run


def take_away(server, name):
    server.expel(server.lock(name)["holders"][0]["sessionId"])


def test_a_job_that_waits_for_itself_fails(client, name):
    def nest(grant):
        client.run_once_for(name, "tuesday", print)

    with pytest.raises(holdfast.HeldByYou):
        client.run_once_for(name, "monday", nest)
    assert last_run(client, name).outcome == "failed"


def test_a_job_inside_its_own_command_fails(client, name, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    code = imports() + f"holdfast.Client().run_once_for({name!r}, 'monday', print)"
    command = ["run", name, "--ttl=5m", "--once-for=monday", "--", sys.executable]
    assert "not reentrant" in cli(*command, "-c", code, check=False).stderr
    assert last_run(client, name).outcome == "failed"


def test_run_once_for_that_does_not_wait(client, other, name):
    async def work(grant):
        with pytest.raises(holdfast.Busy):
            await other.run_once_for_async(name, "tuesday", work, wait=0)

    with pytest.raises(ZeroDivisionError):
        client.run_once_for(name, "monday", lambda grant: 1 / 0)
    with pytest.raises(holdfast.Closed):
        client.run_once_for(name, "monday", print)
    retry = client.run_once_for_async(name, "monday", work, retry_failed=True)
    assert asyncio.run(retry)
    run = last_run(other, name)
    assert (run.key, run.outcome, run.attempts) == ("monday", "succeeded", 2)


@pytest.mark.needs_server
def test_run_once_for_reports_a_lock_delay(client, other, server, name):
    delayed = other.acquire(name, lock_delay=3600)
    take_away(server, name)
    with pytest.raises(holdfast.LockLost):
        delayed.release()
    with pytest.raises(holdfast.Closed):
        client.run_once_for(name, "tuesday", print, wait=0)


@pytest.mark.parametrize("key, work", [(None, print), ("a", lambda grant: (yield))])
def test_run_once_for_refuses_what_would_not_run_once(client, name, key, work):
    with pytest.raises(holdfast.Invalid):
        client.run_once_for(name, key, work)


@pytest.mark.parametrize("code", [0, None])
@pytest.mark.needs_server
def test_an_exit_is_a_failure(client, name, code, caplog):
    # A signal handler's sys.exit(0) used to count as a success.
    with pytest.raises(SystemExit):
        with client.lock(name, once_per=3600, retry_failed=True):
            sys.exit(code)
    client.acquire(name, once_per=3600).release()
    until(lambda: "exit with status 0" in caplog.text)


def test_a_job_that_closes_its_client_can_finish(client, other, name):
    with client.lock(name, once_for="monday") as grant:
        client.close(grace=PATIENCE)  # as a signal handler does
        grant.check()
    assert last_run(other, name).outcome == "succeeded"


def test_close_waits_for_the_handle_of_a_job(client, other, server, name, pool):
    grant = client.acquire(name, once_for="monday")
    waiter = pool.submit(client.acquire, name)
    server.await_waiters(name, 1)
    closing = pool.submit(client.close, grace=PATIENCE)
    assert isinstance(waiter.exception(PATIENCE), holdfast.Invalid)
    grant.release(failed=False)
    closing.result(PATIENCE)
    assert last_run(other, name).outcome == "succeeded"


class RestartingGate:
    calls = 0

    def arm(self, grant):
        self.calls += 1
        if self.calls < 3:
            raise ConnectionRefusedError


@pytest.mark.parametrize("is_async", [False, True])
def test_lead_survives_losses_but_not_other_errors(client, server, name, is_async):
    def lead(work):
        if is_async:
            return asyncio.run(client.lead_async(name, work, arm=[RestartingGate()]))
        return client.lead(name, work, arm=[RestartingGate()])

    def fails_after_a_loss(grant):
        take_away(server, name)
        raise OSError

    def is_refused(grant):
        raise RuntimeError from holdfast.Refused("stale", "a newer holder has armed")

    def returns_after_a_loss(grant):
        take_away(server, name)

    terms = [fails_after_a_loss, is_refused, returns_after_a_loss, lambda grant: 7]
    assert lead(lambda grant: terms.pop(0)(grant)) == 7
    with pytest.raises(ZeroDivisionError):
        lead(lambda grant: 1 / 0)
    assert server.is_free(name)


def test_a_campaign_survives_a_gate_that_is_down(client, name):
    gate = RestartingGate()
    client.lead(name, id, arm=[gate])
    assert gate.calls == 3


def test_close_cancels_a_primary_at_once(client, name):
    async def main():
        elected = asyncio.Event()

        async def work(grant):
            elected.set()
            await asyncio.Event().wait()

        leading = asyncio.create_task(client.lead_async(name, work))
        await elected.wait()
        await asyncio.wait_for(client.close_async(grace=3600), PATIENCE)
        assert await leading is None

    asyncio.run(main())


def test_a_long_wait_for_the_own_key_is_logged(
    client, other, name, caplog, monkeypatch
):
    monkeypatch.setattr("holdfast._session.long_wait.SECONDS", 0.1)
    other.acquire(name).release()  # opens its session
    with ThreadPoolExecutor() as pool:
        with client.lock(name, once_for="monday"):
            label = client.inspect(name).holder.label
            ran = pool.submit(
                other.run_once_for, name, "monday", print, retry_failed=True
            )
            until(lambda: "wait=0" in caplog.text)
        assert ran.result(PATIENCE) is False
    assert caplog.text.count(f"'monday' of lock {name!r}, held by {label!r}") == 1
