"""`release()` returned normally after a loss. It raises, unless the program knows."""

import asyncio
import contextlib
import queue
import types

import psycopg
import pytest
from support import PATIENCE, cli, until

import holdfast
import holdfast.testing
from holdfast.gates import FileGate, HttpGate, PostgresGate


@pytest.fixture
def double():
    return holdfast.testing.Service()


@pytest.fixture
def client(double):
    with double.client(ttl=3600) as connected:
        yield connected


def check(grant):
    with pytest.raises(holdfast.LockLost):
        grant.check()


def on_lost(grant):
    errors = queue.Queue()
    grant.on_lost(errors.put)
    errors.get(timeout=PATIENCE)


@pytest.mark.parametrize(
    "learn",
    [
        check,
        on_lost,
        lambda grant: grant.wait_lost(),
        lambda grant: asyncio.run(grant.wait_lost_async()),
    ],
)
def test_a_loss_is_reported_once(double, client, learn):
    told, untold = client.acquire("a"), client.acquire("b")
    untold.check()
    assert not untold.wait_lost(0)
    double.lose("a")
    double.lose("b")
    learn(told)
    told.release()
    with pytest.raises(holdfast.LockLost, match="revoked"):
        untold.release()


@pytest.mark.parametrize("kind", ["file", "transaction", "job"])
def test_a_gates_refusal_reports_the_loss(double, client, plain, kind):
    """The successor arms before the old holder's client has heard of the loss."""
    cli("gate", "init", "--kind", "file", "--path", "report", "--lock", "a")
    gate = PostgresGate(lambda: psycopg.connect(plain))
    if kind == "file":
        gate = FileGate("report")
    grant = client.acquire("a", arm=[gate])
    double._core.revoke("a", None)
    client.acquire("a", wait=PATIENCE, arm=[gate]).release()
    with pytest.raises(holdfast.Refused, match="stale"), psycopg.connect(plain) as own:
        if kind == "file":
            gate.write(grant, "text")
        else:
            with gate.job(own, grant) if kind == "job" else gate.transaction(grant):
                pass
    grant.release()
    check(grant)


def test_a_release_in_finally_keeps_the_refusal_of_an_http_gate(double, client):
    grant = client.acquire("a")
    double.lose("a")
    response = types.SimpleNamespace(headers={"Fencing-Refused": "stale"})
    with pytest.raises(holdfast.Refused):
        try:
            HttpGate.check(response)
        finally:
            grant.release()


@pytest.mark.parametrize("failed", [False, True])
def test_a_success_after_a_known_loss_is_not_confirmed(double, client, failed):
    grant = client.acquire("a", once_for="monday")
    double.lose("a")
    check(grant)
    with contextlib.nullcontext() if failed else pytest.raises(holdfast.LockLost):
        grant.release(failed=failed)


@pytest.mark.parametrize("failed", [False, True])
def test_an_outcome_that_comes_too_late_is_reported(double, client, failed):
    grant = client.acquire("a", once_for="monday")
    grant.on_lost(id)
    double._core.revoke("a", None)
    with pytest.raises(holdfast.LockLost, match="may not be recorded"):
        grant.release(failed=failed)


def test_a_release_without_an_outcome_is_logged(client, caplog):
    """Only its error told of the failed run, and `gather` or an executor hid that."""
    with pytest.raises(holdfast.Invalid, match="counts as failed") as caught:
        client.acquire("a", once_for="monday").release()
    until(lambda: str(caught.value) in caplog.messages)


def test_a_release_after_close_raises_only_for_an_outcome(client):
    """The program's own `close` counted as a loss that it had not seen."""
    plain, job = client.acquire("a"), client.acquire("b", once_for="monday")
    client.close(grace=0)
    plain.release()
    with pytest.raises(holdfast.LockLost, match="given up: the client was closed"):
        job.release(failed=False)
