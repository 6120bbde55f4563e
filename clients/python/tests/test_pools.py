"""What the PostgreSQL gate does with pooled connections."""

import asyncio
import contextlib
import signal
import threading

import asyncpg
import psycopg
import psycopg_pool
import pytest
import sqlalchemy
from celery.exceptions import SoftTimeLimitExceeded
from sqlalchemy.ext.asyncio import create_async_engine
from support import PATIENCE, finish, start_python, until
from test_fenced import NOTE, SLEEPERS, read

import holdfast
from holdfast.gates import PostgresGate

ONE = {"pool_size": 1, "max_overflow": 0, "pool_timeout": PATIENCE}


@pytest.fixture
def single(plain):
    with psycopg_pool.ConnectionPool(plain, min_size=1, timeout=PATIENCE) as pool:
        pool.wait(PATIENCE)
        yield pool


@pytest.fixture
def engine(plain):
    engine = sqlalchemy.create_engine(plain, **ONE)
    yield engine
    engine.dispose()


def test_arming_reports_a_full_pool(plain, single, engine, client, name):
    """The holder kept the lock for the pool's whole timeout."""

    def starved():
        return pytest.raises(holdfast.Unavailable, match="no database connection")

    async def arm(source, lend):
        async with lend():
            with starved():
                await PostgresGate(source, pool_wait=0.05).arm_async(grant)
        await PostgresGate(source, pool_wait=PATIENCE).arm_async(grant)

    async def main():
        async with asyncpg.create_pool(plain, min_size=1, max_size=1) as pool:
            await arm(pool, pool.acquire)
        async with psycopg_pool.AsyncConnectionPool(plain, min_size=1) as pool:
            await arm(pool, pool.connection)
        engine = create_async_engine(plain, **ONE)
        await arm(engine, engine.connect)
        await engine.dispose()

    with client.lock(name) as grant:
        for source, lend in ((single, single.connection), (engine, engine.connect)):
            with lend(), starved():
                PostgresGate(source, pool_wait=0.05).arm(grant)
            PostgresGate(source, pool_wait=PATIENCE).arm(grant)
        asyncio.run(main())


def test_arming_reports_a_full_pool_of_django(plain, name):
    code = f"""
    import django.conf, holdfast.gates, psycopg.conninfo
    from django.db import connection

    options = psycopg.conninfo.conninfo_to_dict({plain!r})
    options["pool"] = dict(min_size=1, timeout=600)
    database = dict(ENGINE="django.db.backends.postgresql", NAME=options.pop("dbname"))
    database["OPTIONS"] = options
    django.conf.settings.configure(DATABASES=dict(default=database))
    gate = holdfast.gates.PostgresGate(connection, pool_wait=0.05)
    with holdfast.Client(ttl=600).lock({name!r}, arm=[gate]) as grant:
        connection.close()
        with connection.pool.connection():
            try:
                gate.arm(grant)
            except holdfast.Unavailable as error:
                print(error)
    """
    assert "no database connection" in finish(start_python(code))[0]


def test_a_terminated_holder_of_the_last_connection(plain, single, client, name):
    gate, successor = PostgresGate(single), PostgresGate(lambda: psycopg.connect(plain))
    with client.lock(name, arm=[gate]) as grant:
        token = grant.token
    with pytest.raises(holdfast.Refused, match="stale"):
        with gate.transaction(token) as cursor:
            cursor.execute(NOTE)
            client.acquire(name, arm=[successor]).release()
            assert read(plain, f"{NOTE} RETURNING note") == "x"
    with single.connection() as connection:
        assert connection.execute("SELECT note FROM invoice").fetchone() == ("x",)


@pytest.mark.parametrize("caught", [(), (SoftTimeLimitExceeded,)])
def test_an_interrupted_statement_frees_its_rows(
    plain, single, engine, client, name, pool, caught
):
    """After Celery's signal handler had raised, the statement kept running."""

    def soft_limit(*args):
        raise SoftTimeLimitExceeded

    def interrupt():
        until(lambda: read(plain, SLEEPERS))
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    expected = holdfast.Refused if caught else SoftTimeLimitExceeded
    previous = signal.signal(signal.SIGUSR1, soft_limit)
    try:
        for source in (single, engine):
            gate = PostgresGate(source, pool_wait=PATIENCE)
            pool.submit(interrupt)
            with client.lock(name, arm=[gate]) as grant:
                with pytest.raises(expected), gate.transaction(grant) as cursor:
                    with contextlib.suppress(*caught):
                        cursor.execute(f"{NOTE}; SELECT pg_sleep({2 * PATIENCE})")
                until(lambda: not read(plain, SLEEPERS))
                with gate.transaction(grant) as cursor:
                    cursor.execute(NOTE)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert read(plain) == "xx"


def test_a_job_takes_four_round_trips(single, client, name):
    def job():
        with client.lock(name, arm=[gate]) as grant, gate.transaction(grant) as cursor:
            cursor.execute(NOTE)

    gate = PostgresGate(single)
    job()
    with open("trace", "w+") as trace:
        with single.connection() as connection:
            connection.pgconn.trace(trace.fileno())
        job()
        connection.pgconn.untrace()
        trace.seek(0)
        assert trace.read().count("ReadyForQuery") == 4


def test_the_connections_options_and_role_apply(plain, single, client, name):
    gate, role = PostgresGate(single), f"{name} '\\ $1 {{}}"
    with single.connection() as connection:
        connection.execute(f'CREATE ROLE "{role}" SUPERUSER; SET ROLE "{role}"')
    connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    with client.lock(name, arm=[gate]) as grant:
        with gate.transaction(grant) as cursor:
            cursor.execute("SHOW transaction_isolation")
            assert cursor.fetchone() == ("repeatable read",)
            cursor.execute(f"{NOTE}; SET LOCAL ROLE pg_monitor")
        connection.read_only = True
        with gate.transaction(grant) as cursor:
            cursor.execute("SELECT user, current_setting('transaction_read_only')")
            assert cursor.fetchone() == (role, "on")
    assert read(plain) == "x"
