"""When a waiter behind a pooler polls, and what a call costs the database."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, REPOSITORY, until

from holdfast._engine.connection import Connection
from holdfast._engine.pace import Pace

TABLE = REPOSITORY / "clients/conformance/testdata/poll-pauses.json"
CASES = json.loads(TABLE.read_text())["cases"]
REQUESTS = "holdfast.holdfast_request"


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
        if query == "calls":
            polls.append(time.monotonic())
        start(connection, query, *args)

    polls, start = [], Connection.start
    with ThreadPoolExecutor() as threads, connect().lock("a"):
        lockdb.sql(
            f"""UPDATE {REQUESTS} SET since = now() - interval '1 h';
            SELECT holdfast.holdfast_open(7, 'crowd', 3600000, 'c', '', '');
            SELECT holdfast.holdfast_acquire('crowd', i, 1, 'a', false)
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
        grants = "ticket = ticket + 100, since = now()"
        lockdb.sql(f"UPDATE {REQUESTS} SET {grants} WHERE state = 'held'")
        # Regular polls are 0.1 s apart, so no stall lets them reach this count.
        return sent.count("calls") > 10 + (time.monotonic() - began) / 0.1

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


@pytest.mark.parametrize("backend", ["psycopg2-pooled"])
def test_the_pace_does_not_count_the_grants_of_other_locks(
    lockdb, client, pool, monkeypatch
):
    def record(pace, ticket, *args):
        places.append(ticket - pace.ticket)
        return pause(pace, ticket, *args)

    places, pause = [], Pace.pause
    monkeypatch.setattr(Pace, "pause", record)
    client.acquire("a").release()
    lockdb.sql(
        """SELECT holdfast.holdfast_open(7, 'crowd', 3600000, 'c', '', '');
        SELECT holdfast.holdfast_acquire('crowd', i, 1, 'a', false)
        FROM generate_series(1, 3) AS i"""
    )
    waiter = pool.submit(client.acquire, "a", wait=2 * PATIENCE)
    for lane, place in (1, 3), (2, 2), (3, 1):
        until(lambda: place in places)
        for _ in range(5):
            client.acquire("other").release()
        lockdb.sql("SELECT holdfast.holdfast_release('crowd', %s, 1, 'a')", lane)
    waiter.result(PATIENCE).release()
    assert set(places) == {1, 2, 3}
