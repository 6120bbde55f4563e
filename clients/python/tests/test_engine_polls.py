"""When a waiter behind a pooler polls, and what a call costs the database."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, REPOSITORY, until

from holdfast._engine.connection import Connection
from holdfast._engine.drivers import Psycopg
from holdfast._engine.pace import Pace

TABLE = REPOSITORY / "clients/conformance/testdata/poll-pauses.json"
CASES = json.loads(TABLE.read_text())["cases"]
REQUESTS = "holdfast.holdfast_lock_request"


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_the_pause_between_polls(case):
    pace = Pace()
    for answer in case["answers"]:
        at, held = answer["at"] / 1000, answer["held"] / 1000
        pace = pace.after(int(answer["number"]), held, answer["waiters"], at)
    pause = pace.pause(int(case["turn"]), case["locks"], at)
    assert pause * 1000 == pytest.approx(case["pause"])


def test_the_rest_of_a_waiter_that_is_far_back():
    for case in json.loads(TABLE.with_name("poll-rests.json").read_text())["cases"]:
        pace = Pace(seen=case["held"] / 1000, average=case["average"] / 1000)
        assert pace.rest(case["ahead"]) * 1000 == pytest.approx(case["rest"]), case


@pytest.mark.parametrize("backend", ["psycopg2-pooled"])
def test_a_waiter_that_is_far_back_polls_rarely(lockdb, connect, monkeypatch):
    """Forty idle waiters kept the database busy."""

    def record(connection, query, *args):
        if query == "locks":
            polls.append(time.monotonic())
        start(connection, query, *args)

    polls, start = [], Connection.start
    with ThreadPoolExecutor() as threads, connect().lock("a"):
        lockdb.sql(
            f"""UPDATE {REQUESTS} SET since = now() - interval '1 h';
            SELECT holdfast.holdfast_lock_open('crowd', 3600000, 'c', '', '');
            SELECT holdfast.holdfast_lock_acquire('crowd', i, 1, 'a', false)
            FROM generate_series(1, 40) AS i"""
        )
        monkeypatch.setattr(Connection, "start", record)
        waiter = threads.submit(connect().acquire, "a", wait=2 * PATIENCE)
        until(lambda: len(polls) >= 4)
        assert polls[3] - polls[0] > 1  # a stall can only add to it
        lockdb.expel("crowd")
    waiter.result().release()


@pytest.mark.parametrize("backend", ["psycopg2-pooled"])
def test_a_waiter_polls_early_while_grants_are_quick(lockdb, connect, monkeypatch):
    """Each granted lock was idle until its waiter's next regular poll."""

    def record(connection, query, *args):
        sent.append(query)
        start(connection, query, *args)

    def has_polled_early():
        grants = "number = number + 100, since = now()"
        lockdb.sql(f"UPDATE {REQUESTS} SET {grants} WHERE state = 'held'")
        # Regular polls are 0.1 s apart, so no stall lets them reach this count.
        return sent.count("locks") > 10 + (time.monotonic() - began) / 0.1

    def wait():
        with connect().lock("a", wait=2 * PATIENCE):
            pass

    sent, start = [], Connection.start
    monkeypatch.setattr(Connection, "start", record)
    began = time.monotonic()
    with ThreadPoolExecutor() as threads, connect().lock("a"):
        waiter = threads.submit(wait)
        until(has_polled_early)
    waiter.result()


@pytest.mark.parametrize("backend", ["psycopg"])
def test_a_run_keeps_no_plan_that_scans_a_table(lockdb, client):
    """A plan from the time of an empty table read the rows of all other locks."""
    with client.lock("a"):
        lockdb.sql("VACUUM ANALYZE")
    deadline = time.monotonic() + PATIENCE
    connection = Connection(Psycopg(lockdb.direct))
    with contextlib.closing(connection.link):
        connection.wait(deadline)
        connection.backend = "direct"
        connection.configure({}, "channel", deadline)
        refund = {"action": "confirm", "lock": "a", "number": 0, "used": False}
        connection.start("runs", [refund], PATIENCE)
        connection.advance()
        connection.wait(deadline)
        explain = """EXPLAIN (FORMAT JSON) EXECUTE "holdfast runs" ('[]')"""
        plan = connection.execute(explain, deadline)
    assert "holdfast_lock_request_pkey" in plan and "Seq Scan" not in plan
