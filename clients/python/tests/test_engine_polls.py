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
