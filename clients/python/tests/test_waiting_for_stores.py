"""An acquire waits for a gate's pool and its store, but not for a wrong setting."""

import asyncio
import contextlib
import functools
import socket
import sqlite3
import threading
import time

import asyncpg
import boto3
import psycopg2.pool
import psycopg_pool
import pytest
import redis
import sqlalchemy
from botocore.config import Config
from postgres import Forwarder
from sqlalchemy.ext.asyncio import create_async_engine
from support import (
    PATIENCE,
    cli,
    finish,
    reserved_address,
    resource,
    start_python,
    until,
)

import holdfast
from holdfast import gates
from holdfast.gates import PostgresGate

HOUR = 3600
ADVICE = "return connections before waiting for a lock"
BLOCKING = ["psycopg", "sqlalchemy"]
ASYNCHRONOUS = ["async psycopg", "async sqlalchemy", "asyncpg"]


@pytest.fixture(autouse=True)
def short_attempts(monkeypatch):
    monkeypatch.setattr("holdfast.gates._sql.pool_wait._REVIEW_SECONDS", 0.2)


@contextlib.asynccontextmanager
async def open_pool(kind, url, size=1, timeout=30):
    """Yield a pool, and a function whose result holds one of its connections."""

    def in_thread(lend):
        @contextlib.asynccontextmanager
        async def hold():
            with contextlib.ExitStack() as cleanup:
                await asyncio.to_thread(lambda: cleanup.enter_context(lend()))
                yield

        return hold

    sizes = {"pool_size": size, "max_overflow": 0, "pool_timeout": timeout}
    if kind == "psycopg":
        with psycopg_pool.ConnectionPool(url, min_size=size, timeout=timeout) as pool:
            yield pool, in_thread(pool.connection)
    elif kind == "async psycopg":
        options = {"min_size": size, "timeout": timeout, "open": False}
        async with psycopg_pool.AsyncConnectionPool(url, **options) as pool:
            yield pool, pool.connection
    elif kind == "sqlalchemy":
        engine = sqlalchemy.create_engine(url, **sizes)
        yield engine, in_thread(engine.connect)
        engine.dispose()
    elif kind == "async sqlalchemy":
        engine = create_async_engine(url, **sizes)
        yield engine, engine.connect
        await engine.dispose()
    else:
        async with asyncpg.create_pool(url, min_size=size, max_size=size) as pool:
            yield pool, pool.acquire


def run(main):
    asyncio.run(asyncio.wait_for(main(), PATIENCE))


async def arm(client, name, gate, wait):
    async with client.lock(name, wait=wait, arm=[gate]) as grant:
        return grant.token_number


@pytest.mark.parametrize("kind", BLOCKING + ASYNCHRONOUS)
def test_a_stuck_pool_delays_only_its_host(kind, plain, client, other, name, caplog):
    """The rightful holder failed after five seconds, whatever its wait."""

    async def main():
        async with open_pool(kind, plain) as (pool, hold):
            async with hold():
                stuck = asyncio.create_task(arm(client, name, PostgresGate(pool), HOUR))
                await asyncio.to_thread(until, lambda: ADVICE in caplog.text)
                healthy = await other.acquire_async(name)
                assert not stuck.done()
            await healthy.release_async()
            assert await stuck > healthy.token_number

    run(main)
    assert caplog.text.count(ADVICE) == 1


@pytest.mark.parametrize("kind", BLOCKING + ASYNCHRONOUS)
def test_a_long_queue_is_waited_out(kind, plain, client, name):
    """Attempts that left the queue would never reach its head."""

    async def main():
        async def request():
            while not is_over.is_set():  # the pool's wait can swallow a cancellation
                async with hold():
                    await asyncio.sleep(0.1)
                await asyncio.sleep(0.01)

        async with open_pool(kind, plain, timeout=PATIENCE) as (pool, hold):
            is_over = threading.Event()

            def blocking_request():
                while not is_over.wait(0.01):
                    with pool.connection() if kind == "psycopg" else pool.connect():
                        time.sleep(0.1)

            threads = [threading.Thread(target=blocking_request) for _ in range(6)]
            tasks = []
            for thread in threads:
                if kind in BLOCKING:
                    thread.start()
                else:
                    tasks.append(asyncio.create_task(request()))
            try:
                await asyncio.sleep(0.1)
                assert await arm(client, name, PostgresGate(pool), HOUR)
            finally:
                is_over.set()
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
                for thread in threads if kind in BLOCKING else ():
                    thread.join()

    run(main)


def test_a_serving_pool_keeps_the_lock_for_a_limited_time(
    plain, client, other, name, pool, caplog, monkeypatch
):
    monkeypatch.setattr("holdfast._acquisition.POOL_SECONDS", 0.6)
    engine = sqlalchemy.create_engine(plain, pool_size=1, max_overflow=0)
    gate = PostgresGate(engine)
    # As if every connection that came back went to another request.
    served = iter(range(10**6))
    monkeypatch.setattr(
        "holdfast.gates._sql.pools._watch_engine",
        lambda _, wait: wait.watch(served.__next__, None),
    )
    with engine.connect():
        began = time.monotonic()
        waiting = pool.submit(client.acquire, name, wait=HOUR, arm=[gate])
        until(lambda: ADVICE in caplog.text)
        with other.lock(name):
            assert time.monotonic() - began >= 0.6
    waiting.result(PATIENCE).release()
    engine.dispose()


@pytest.mark.parametrize(
    "kind, wait", [(kind, None) for kind in BLOCKING + ASYNCHRONOUS] + [("psycopg", 1)]
)
def test_waiters_that_hold_all_connections_learn_the_cause(
    kind, wait, plain, client, name, caplog, monkeypatch
):
    monkeypatch.setattr("holdfast._arming.attempt.POOL_SECONDS", 0.6)

    async def main():
        async with open_pool(kind, plain, size=2) as (pool, hold), hold(), hold():
            gate = PostgresGate(pool)
            waiters = [arm(client, name, gate, wait) for _ in range(2)]
            return await asyncio.gather(*waiters, return_exceptions=True)

    errors = asyncio.run(main())
    if wait:  # on a slow machine, the second wait can end before its first turn
        errors = [error for error in errors if not isinstance(error, holdfast.Busy)]
    assert {type(error) for error in errors} == {holdfast.Unavailable}
    assert all(ADVICE in str(error) for error in errors)
    assert until(lambda: caplog.text.count(ADVICE)) == 1


@pytest.mark.parametrize("kind", BLOCKING + ["async psycopg"])
def test_limits_on_the_gate_and_the_pool_still_apply(kind, plain, client, name):
    async def main():
        async with open_pool(kind, plain, timeout=PATIENCE) as (pool, hold), hold():
            for gate, wait in [
                (PostgresGate(pool, pool_wait=0.05), HOUR),
                (PostgresGate(pool), 0),
            ]:
                with pytest.raises(holdfast.Unavailable, match=ADVICE):
                    await arm(client, name, gate, wait)
        async with open_pool(kind, plain, timeout=1) as (pool, hold):
            if kind == "psycopg":
                pool.wait(PATIENCE)
            elif kind == "async psycopg":
                await pool.wait(PATIENCE)
            async with hold():
                with pytest.raises(own_errors):
                    await arm(client, name, PostgresGate(pool), HOUR)

    # After a stall, the pool's timeout can come before the gate's first review.
    timeouts = (psycopg_pool.PoolTimeout, sqlalchemy.exc.TimeoutError)
    own_errors = (holdfast.Unavailable, *timeouts)
    run(main)


def test_a_pool_of_psycopg2_is_waited_for(plain, client, name, pool):
    @contextlib.contextmanager
    def lend():
        tries.append(None)
        connection = connections.getconn()
        yield connection
        connections.putconn(connection)

    tries, connections = [], psycopg2.pool.ThreadedConnectionPool(1, 1, plain)
    with lend():
        waiting = pool.submit(client.acquire, name, arm=[PostgresGate(lend)])
        until(lambda: len(tries) > 2)
    waiting.result(PATIENCE).release()
    connections.closeall()


@pytest.mark.parametrize("kind", ["psycopg", "async psycopg"])
def test_a_failed_login_is_not_a_full_pool(kind, plain, client, name, caplog):
    async def main():
        async with open_pool(kind, plain + "_missing") as (pool, _):
            with pytest.raises(holdfast.Unavailable, match="cannot log in"):
                await arm(client, name, PostgresGate(pool), HOUR)

    run(main)
    assert ADVICE not in caplog.text


def test_django_waits_for_its_pool_and_replaces_a_broken_connection(plain, name):
    code = f"""
    import threading, django.conf, holdfast.gates, psycopg.conninfo
    from django.db import connection
    from holdfast.gates._sql import pool_wait

    options = psycopg.conninfo.conninfo_to_dict({plain!r})
    options["pool"] = dict(min_size=1)
    database = dict(ENGINE="django.db.backends.postgresql", NAME=options.pop("dbname"))
    database["OPTIONS"] = options
    django.conf.settings.configure(DATABASES=dict(default=database))
    pool_wait._REVIEW_SECONDS = 0.1
    gate = holdfast.gates.PostgresGate(connection)
    lock = holdfast.Client(ttl=600).lock({name!r}, wait=600, arm=[gate])
    with lock, psycopg.connect({plain!r}) as admin:
        pid = connection.connection.info.backend_pid
        admin.execute("SELECT pg_terminate_backend(%s, 60000)", [pid])
    with lock:
        connection.close()
    pool = connection.pool
    threading.Timer(0.5, pool.putconn, [pool.getconn()]).start()
    with lock:
        print("armed")
    """
    assert finish(start_python(code))[0] == "armed\n"


def mysql_gate(driver, port, name):
    server = sqlalchemy.make_url(resource("MYSQL")).set(drivername=driver)
    database = f"test_{port}_{time.time_ns()}"
    admin = sqlalchemy.create_engine(server, poolclass=sqlalchemy.NullPool)
    with admin.begin() as connection:
        connection.exec_driver_sql(f"CREATE DATABASE {database}")
        connection.exec_driver_sql(f"USE {database}")
        for statement in gates.MySQLGate.install_sql():
            connection.connection.cursor().execute(statement)
    url = server.set(port=port, database=database)
    engine = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    return gates.MySQLGate(engine), server.port


def redis_gate(port, name):
    cli("gate", "init", "--kind", "redis", "--dsn", resource("REDIS"), "--lock", name)
    client = redis.Redis.from_url(f"redis://127.0.0.1:{port}")
    return gates.RedisGate(client, name), int(resource("REDIS").rpartition(":")[2])


def s3_gate(port, name):
    key = f"waiting-{time.time_ns()}"
    place = f"{resource('S3')}/shop/{key}"
    cli("gate", "init", "--kind", "s3", "--endpoint", place, "--lock", name)
    config = Config(retries={"total_max_attempts": 1})
    s3 = boto3.client("s3", endpoint_url=f"http://127.0.0.1:{port}", config=config)
    return gates.S3Gate(s3, "shop", key), int(resource("S3").rpartition(":")[2])


@pytest.mark.parametrize(
    "make",
    [
        pytest.param(functools.partial(mysql_gate, "mysql"), id="mysqlclient"),
        pytest.param(
            functools.partial(mysql_gate, "mysql+pymysql"),
            id="pymysql",
            marks=pytest.mark.full,
        ),
        redis_gate,
        s3_gate,
    ],
)
def test_a_store_that_is_down_is_waited_for(make, client, other, name, pool, caplog):
    with reserved_address() as address:
        port = int(address.rpartition(":")[2])
        gate, upstream = make(port, name)
        with pytest.raises(Exception, match="(?i)connect"):
            client.acquire(name, arm=[gate])
        waiting = pool.submit(client.acquire, name, wait=HOUR, arm=[gate])
        until(lambda: "cannot be armed" in caplog.text)
        other.acquire(name).release()
        with Forwarder(upstream, port):
            waiting.result(PATIENCE).release()


def test_a_wrong_password_of_redis_fails_at_once(client, name):
    store = redis.Redis.from_url(resource("REDIS"), username="nobody", password="x")
    with pytest.raises(redis.RedisError):
        client.acquire(name, wait=HOUR, arm=[gates.RedisGate(store, name)])


def test_a_silent_database_is_waited_for(plain, client, name, caplog):
    async def connect():
        if "cannot be armed" in caplog.text:
            return await asyncpg.connect(plain)
        return await asyncpg.connect(plain, port=port, host="127.0.0.1", timeout=0.05)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        run(lambda: arm(client, name, PostgresGate(connect), HOUR))
    assert "cannot be armed" in caplog.text


@pytest.mark.parametrize("statement", ["BEGIN IMMEDIATE", "BEGIN; SELECT * FROM t"])
def test_a_locked_sqlite_database_is_waited_for(statement, client, name, pool):
    def connect():
        tries.append(None)
        return sqlite3.connect("a.db", timeout=0.01)

    tries = []
    with contextlib.closing(sqlite3.connect("a.db", isolation_level=None)) as blocker:
        blocker.execute("CREATE TABLE t (note)")
        cli("gate", "init", "--kind", "sqlite", "--path", "a.db", "--lock", name)
        blocker.execute("PRAGMA journal_mode = DELETE")
        for each in statement.split(";"):
            blocker.execute(each)
        gate = gates.SQLiteGate(connect, name)
        waiting = pool.submit(client.acquire, name, wait=HOUR, arm=[gate])
        until(lambda: len(tries) > 1 or waiting.done())
    waiting.result(PATIENCE).release()
