"""Rare orders of events in the PostgreSQL engine, and sessions that it shares."""

import asyncio

import pytest
from postgres import PgBouncer, sql

from holdfast._engine import transport
from holdfast._engine.calls import Calls, Claim, Step
from holdfast._engine.schedule import Schedule, Statement, Transaction


def test_a_keepalive_judges_only_grants_that_were_held_throughout():
    calls = Calls("")
    forgotten, released, new = "s.0.1", "s.0.2", "s.0.3"
    for name in (forgotten, released):
        calls.claims[name] = Claim(name, has_run=False, is_held=True)
    keepalive = calls.begin("KeepAlive", {})
    calls.begin("Release", {"grant": released})
    calls.claims[new] = Claim(new, has_run=False, is_held=True)
    pulse = keepalive.outcome({"state": "open", "held": None})
    assert [each["grant"] for each in pulse["revoked"]] == [forgotten]


def test_a_released_run_is_forgotten(lockdb, connect, monkeypatch):
    """Otherwise a session's memory would grow with each run."""
    calls = Calls("")
    monkeypatch.setattr(transport, "Calls", lambda origin: calls)
    with connect().lock("a", once_for="monday") as grant:
        confirmation = {"token": str(grant.token)}
        assert isinstance(calls.begin("ConfirmRun", confirmation), Step)
    assert not isinstance(calls.begin("ConfirmRun", confirmation), Step)


def test_a_duplicate_that_was_never_sent_is_forgotten(lockdb, connect, monkeypatch):
    calls = Calls("")
    monkeypatch.setattr(transport, "Calls", lambda origin: calls)
    client = connect()
    assert client.run_once_for("a", "monday", id)

    async def duplicates():
        run = client.run_once_for_async
        return await asyncio.gather(*[run("a", "monday", id) for _ in range(100)])

    assert asyncio.run(duplicates()) == [False] * 100
    assert calls.claims == {}


def test_a_grant_that_a_keepalive_saw_first_is_kept(lockdb, connect, monkeypatch):
    calls = Calls("")
    monkeypatch.setattr(transport, "Calls", lambda origin: calls)
    client = connect()
    with client.lock("a", wait=0):
        (name,) = calls.claims
        calls.on_unclaimed({name})  # it reaches the worker just after the grant
        client.acquire("b").release()  # a wrong release would be sent before this
        assert not lockdb.is_free("a")


def test_a_run_that_was_lost_while_arming_does_not_start(lockdb, client, other):
    """No keepalive is due, so only the confirmation can notice the loss."""

    class Overtaken:
        def arm(self, grant):
            (holder,) = lockdb.sql("SELECT id FROM holdfast.holdfast_session")
            lockdb.expel(holder)
            assert other.run_once_for("a", "monday", runs.append)

    runs = []
    assert not client.run_once_for("a", "monday", runs.append, arm=[Overtaken()])
    assert len(runs) == 1


def test_no_statement_overtakes_an_earlier_one_of_its_lock():
    """A cancellation that came before its acquire would have nothing to drop."""
    schedule = Schedule()
    unrelated = Statement("calls", {}, "b", 1, print)
    acquire = Statement("origin", {}, "a", 1, print)
    cancel = Statement("calls", {}, "a", 1, print)
    for statement in (unrelated, acquire, cancel):
        schedule.add(statement)
    assert schedule.next([], 0) == [unrelated]
    schedule.remove(unrelated)
    schedule.remove(acquire)
    slow = Transaction([acquire], 0)
    assert schedule.next([slow], slow.slow_at) == []
    assert schedule.next([], slow.slow_at) == [cancel]


@pytest.mark.parametrize("backend", ["psycopg", "psycopg2"])
def test_a_pooled_session_keeps_the_applications_settings(lockdb, connect):
    state = """SELECT name || '=' || setting FROM pg_settings
        WHERE name ~ 'timeout|isolation|messages|synchronous_commit|search_path'
        UNION SELECT name FROM pg_prepared_statements
        UNION SELECT pg_listening_channels() ORDER BY 1"""
    lockdb.sql(f"ALTER DATABASE {lockdb.database} SET statement_timeout = '1h'")
    with PgBouncer(lockdb.cluster, pool_size=1) as pooler:
        url = pooler.url(lockdb.database)
        before = sql(url, state)
        with connect(engine=url) as client:
            assert client.run_once_for("a", "monday", print)
            assert sql(url, state) == before
