"""How many entries the gate and the engine add to pg_stat_statements."""

import asyncio
import concurrent.futures
import contextlib
import functools

import asyncpg
import psycopg
import psycopg2
import pytest
from postgres import PgBouncer, Postgres, sql
from support import PATIENCE, until

import holdfast
import holdfast.testing
from holdfast.gates import PostgresGate

DRIVERS = [psycopg, psycopg2, asyncpg]
ENTRIES = """SELECT query FROM pg_stat_statements
    WHERE query LIKE %s AND query NOT LIKE '%%pg_stat_statements%%'"""


@pytest.fixture(scope="module")
def counting():
    server = Postgres()
    server.command += ["--shared_preload_libraries=pg_stat_statements"]
    with server:
        sql(server.url(), "CREATE EXTENSION pg_stat_statements")
        sql(server.url(), PostgresGate.install_sql())
        yield server


@pytest.mark.parametrize("is_pooled", [False, True], ids=["direct", "pooled"])
@pytest.mark.parametrize("driver", DRIVERS, ids=lambda module: module.__name__)
def test_arming_adds_a_constant_number_of_entries(counting, driver, is_pooled, name):
    """The token was a literal in the CALL, which PostgreSQL does not normalize."""

    def arm(gate, lock):
        with client.lock(lock, arm=[gate]):
            pass

    async def arm_async(gate, lock):
        async with client.lock(lock, arm=[gate]):
            pass

    locks = [f"{name}/{i % 10}/b%C3*/'ü'holdfast_1=1" for i in range(20)]
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(holdfast.testing.Service().client())
        entrance = stack.enter_context(PgBouncer(counting)) if is_pooled else counting
        gate = PostgresGate(functools.partial(driver.connect, entrance.url()))
        sql(counting.url(), "SELECT pg_stat_statements_reset()")
        for lock in locks:
            asyncio.run(arm_async(gate, lock)) if driver is asyncpg else arm(gate, lock)
    assert len(sql(counting.url(), ENTRIES, "%holdfast_arm%")) == 1
    assert len(sql(counting.url(), ENTRIES, "%")) < 10
    marks = "SELECT lock FROM holdfast.holdfast_gate_mark WHERE starts_with(lock, %s)"
    assert sorted(sql(counting.url(), marks, name)) == sorted(set(locks))


@pytest.mark.parametrize("driver", DRIVERS[:2], ids=lambda module: module.__name__)
def test_a_job_scope_adds_a_constant_number_of_entries(counting, driver, name):
    connect = functools.partial(driver.connect, counting.url())
    gate = PostgresGate(connect)
    sql(counting.url(), "SELECT pg_stat_statements_reset()")
    with holdfast.testing.Service().client() as client:
        for _ in range(5):
            with contextlib.closing(connect()) as connection:
                with client.lock(name, arm=[gate]) as grant:
                    with gate.job(connection, grant):
                        pass
    assert len(sql(counting.url(), ENTRIES, "CALL%")) == 3


def test_all_lists_of_calls_are_one_statement(counting):
    """A text for each order of actions would be a new entry each time."""

    def pairs(caller):
        for _ in range(20):
            with client.lock(str(caller), limit=1 + caller % 2):
                pass

    with PgBouncer(counting) as pooler, holdfast.Client(engine=pooler.url()) as client:
        pairs(0)
        sql(counting.url(), "SELECT pg_stat_statements_reset()")
        with concurrent.futures.ThreadPoolExecutor(32) as threads:
            list(threads.map(pairs, range(32)))
    assert len(sql(counting.url(), ENTRIES, "%holdfast_serve%")) == 1


def test_waiting_clients_add_a_constant_number_of_entries(counting, name):
    """Each process sent a LISTEN with the name of its own channel."""

    def wait(number):
        # Different addresses share no connection, like different processes.
        url = f"{counting.url()}?application_name={number}"
        with holdfast.Client(engine=url, ttl=3600) as client:
            client.acquire(name, wait=PATIENCE).release()

    sql(counting.url(), holdfast.engine_install_sql())
    sql(counting.url(), "SELECT pg_stat_statements_reset()")
    with holdfast.Client(engine=counting.url(), ttl=3600) as holder:
        with concurrent.futures.ThreadPoolExecutor(10) as threads, holder.lock(name):
            waits = threads.map(wait, range(10))
            until(lambda: holder.inspect(name).waiters == 10)
        list(waits)
    entries = sql(counting.url(), ENTRIES, "%")
    assert len([entry for entry in entries if "listen" in entry.lower()]) == 1
