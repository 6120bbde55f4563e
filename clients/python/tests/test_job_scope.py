"""gate.job with the drivers and SQLAlchemy. django_project has Django's tests."""

import asyncio
import contextlib
import os

import asyncpg
import psycopg
import psycopg2
import pytest
import sqlalchemy
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from support import PATIENCE, until

import holdfast
from holdfast.gates import PostgresGate

pytestmark = pytest.mark.backends

ADD = "UPDATE account SET balance = balance + 1 WHERE id = 7"
WRITES = "SELECT balance - 100 FROM account WHERE id = 7"
JOINED = "SELECT count(*) FROM holdfast.holdfast_join_session"


def stale():
    return pytest.raises(holdfast.Refused, match=r"\(stale\)")


@pytest.fixture
def value(plain):
    with psycopg.connect(plain, autocommit=True) as connection:
        yield lambda query: connection.execute(query).fetchone()[0]


@pytest.fixture
def gate(plain):
    return PostgresGate(lambda: psycopg.connect(plain))


@pytest.fixture
def take(client, gate, name):
    """Arm the gate with the next token, and return it."""

    def run():
        with client.lock(name, arm=[gate]) as grant:
            return grant.token

    return run


@pytest.fixture(params=["psycopg", "psycopg2"])
def engine(request, plain):
    url = plain.replace("://", f"+{request.param}://")
    made = sqlalchemy.create_engine(url, pool_use_lifo=True)
    yield made
    made.dispose()


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_a_driver_keeps_its_transactions(driver, plain, gate, take, value):
    with contextlib.closing(driver.connect(plain)) as connection:
        cursor, token = connection.cursor(), take()
        with gate.job(connection, token):
            with gate.fenced(connection, token):
                cursor.execute(ADD)
            cursor.execute(WRITES)  # begins a transaction, which has nothing to lose
        with pytest.raises(holdfast.Invalid, match="commit before"):
            with gate.job(connection, take()):
                cursor.execute(ADD)
        with pytest.raises(driver.DataError), gate.job(connection, take()):
            cursor.execute("SELECT 1/0")
        with stale(), gate.job(connection, token):
            pytest.fail("the job started")
        cursor.execute(ADD)
        with pytest.raises(holdfast.Invalid, match="already in a transaction"):
            gate.job(connection, take()).__enter__()
        connection.commit()

        token = take()
        with stale(), gate.job(connection, token):
            with gate.job(connection, token):  # must not leave for the outer scope
                cursor.execute(ADD)
                connection.commit()
            take()
            with pytest.raises(driver.OperationalError):
                cursor.execute(ADD)
    assert value(WRITES) == 3


def test_sets_and_mistakes(plain, gate, client, other, server, name, take):
    with psycopg.connect(plain, autocommit=True) as connection:
        with client.lock(name) as grant, pytest.raises(holdfast.Refused, match="arm="):
            gate.job(connection, grant).__enter__()
        locks = other.lock_all([name, "a" + name], arm=[gate])
        with stale(), locks as both, gate.job(connection, both):
            server.revoke(name, now=True)
            take()
    with psycopg.connect(plain, autocommit=True) as connection:
        connection.execute("DROP PROCEDURE holdfast.holdfast_join")
        with pytest.raises(holdfast.Invalid, match="out of date"):
            gate.job(connection, take()).__enter__()


def add(bind):
    with Session(bind) as session:
        session.execute(text(ADD))
        session.commit()


def test_a_scope_covers_the_connections_of_its_thread(engine, take, value, pool):
    gate = PostgresGate(engine)
    second = sqlalchemy.create_engine(engine.url, poolclass=sqlalchemy.NullPool)
    with engine.connect() as earlier:
        with gate.job(engine, take()), engine.connect(), engine.connect():
            add(earlier)
            add(engine)
            assert value(JOINED) == 4
        assert value(JOINED) == 0

        with stale(), gate.job(engine, take()):
            add(second)
            add(engine)
            take()
            pool.submit(add, engine).result(PATIENCE)  # gets the evicted connection
            for bind in (engine, engine, second, earlier):
                with stale():
                    add(bind)
            with stale():
                engine.raw_connection()
    add(engine)
    assert value(WRITES) == 6


def add_raw(engine):
    with contextlib.closing(engine.raw_connection()) as connection:
        connection.cursor().execute(ADD)
        connection.commit()


@pytest.mark.parametrize("origin", ["before", "during", "disposed", "creator"])
def test_raw_connections_of_other_engines(origin, engine, take, value):
    """The scope found engines by their statements, which raw connections bypass."""
    options = {}
    if origin == "creator":
        arguments, keywords = engine.dialect.create_connect_args(engine.url)
        options["creator"] = lambda: engine.dialect.connect(*arguments, **keywords)
    if origin != "during":
        second = sqlalchemy.create_engine(engine.url, **options)
        second.raw_connection().close()
    with stale(), PostgresGate(engine).job(engine, take()):
        if origin == "during":
            second = sqlalchemy.create_engine(engine.url)
        if origin == "disposed":
            second.dispose()
        with contextlib.closing(second.pool.connect()) as connection:
            take()
            with contextlib.suppress(engine.dialect.dbapi.Error):
                connection.cursor().execute(ADD)
                connection.commit()
        with contextlib.suppress(holdfast.Refused):
            add_raw(second)
    assert value(WRITES) == 0
    add_raw(second)
    second.dispose()


def test_raw_connections_leave_with_the_job(engine, take, value):
    elsewhere = sqlalchemy.create_engine(engine.url.set(database="postgres"))
    with PostgresGate(engine).job(engine, take()):
        second = sqlalchemy.create_engine(engine.url)
        with contextlib.closing(second.raw_connection()):
            assert value(JOINED) == 2
        elsewhere.raw_connection().close()  # it has no gate, so joining would fail
        sqlalchemy.create_engine("sqlite://").raw_connection().close()
        assert value(JOINED) == 1  # the scope could not reach the second pool later
    assert value(JOINED) == 0
    elsewhere.dispose()
    second.dispose()


def backend(engine):
    with contextlib.closing(engine.raw_connection()) as connection:
        return connection.driver_connection.info.backend_pid


def test_a_dead_connection_is_replaced(engine, take, value):
    """The scope uses a connection before the application's listener can ping it."""
    second = sqlalchemy.create_engine(engine.url)
    assert value(f"SELECT pg_terminate_backend({backend(second)}, 60000)")
    with PostgresGate(engine).job(engine, take()):
        add_raw(second)
    assert value(WRITES) == 1
    second.dispose()


def test_an_inherited_connection_is_not_used(engine, take, value, monkeypatch):
    """The scope's listener runs before the application's check for a fork."""
    second, token = sqlalchemy.create_engine(engine.url), take()
    with contextlib.closing(second.raw_connection()) as connection:
        inherited = connection.driver_connection
    with monkeypatch.context() as child, contextlib.closing(inherited):
        child.setattr(os, "getpid", lambda: -1)
        with PostgresGate(engine).job(engine, token):
            assert backend(second) != inherited.info.backend_pid
        assert not inherited.closed
    second.dispose()


def test_arming_does_not_join(engine, take, value):
    second = sqlalchemy.create_engine(engine.url)
    joined = []
    sqlalchemy.event.listen(second, "checkout", lambda *_: joined.append(value(JOINED)))
    with PostgresGate(engine).job(engine, token := take()):
        PostgresGate(second).arm(token)
    assert joined == [1]
    second.dispose()


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_raw_connections_in_asyncio(driver, plain, take, value, pool):
    """The last check also failed, on an idle connection that asyncpg had closed."""
    url = plain.replace("://", f"+{driver}://")

    def next_token():
        return pool.submit(take).result(PATIENCE)

    async def main():
        engine, earlier = create_async_engine(url), create_async_engine(url)
        async with earlier.connect():
            pass
        with stale():
            async with PostgresGate(engine).job(engine, next_token()):
                later = create_async_engine(url)
                async with earlier.connect() as first, later.connect() as second:
                    next_token()
                    for connection in (first, second):
                        raw = await connection.get_raw_connection()
                        with contextlib.suppress(Exception):
                            await raw.driver_connection.execute(f"{ADD}; COMMIT")
                        await connection.invalidate()
        for each in (engine, earlier, later):
            await each.dispose()

    asyncio.run(main())
    assert value(WRITES) == 0


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_an_async_engines_raw_connection(driver, plain, take, value):
    url = plain.replace("://", f"+{driver}://")

    async def main(token):
        engine, second = create_async_engine(url), create_async_engine(url)
        async with PostgresGate(engine).job(engine, token):
            await PostgresGate(second).arm_async(token)
            assert value(JOINED) == 1
            raw = await second.raw_connection()
            assert value(JOINED) == 2
            await AsyncSession().run_sync(lambda _: raw.close())
        async with second.connect():
            assert value(JOINED) == 0
        for each in (engine, second):
            await each.dispose()

    asyncio.run(main(take()))


@pytest.mark.parametrize("open_", [Session, sqlalchemy.Engine.connect])
def test_the_given_object_is_fenced_in_any_thread(open_, engine, take, value, pool):
    def write():
        target.execute(text(ADD))
        target.commit()

    gate = PostgresGate(engine)
    with open_(engine) as target:
        with gate.job(target, take()):
            target.execute(text(ADD))
        assert value(JOINED) == 1  # the open transaction is still fenced
        target.commit()
        write()
        assert value(JOINED) == 0
        with stale(), gate.job(target, take()):
            pool.submit(write).result(PATIENCE)
            take()
            pool.submit(write).result(PATIENCE)
    assert value(WRITES) == 3


def test_in_a_test_that_rolls_back(engine, client, name, value):
    gate = PostgresGate(engine)
    with engine.connect() as connection, connection.begin() as transaction:
        session = Session(connection, join_transaction_mode="create_savepoint")
        with gate.in_test(connection), client.lock(name, arm=[gate]) as grant:
            for target in (session, engine):
                with gate.job(target, grant):
                    session.execute(text(ADD))
                    session.commit()
        assert connection.scalar(text(WRITES)) == 2
        transaction.rollback()
    assert value(WRITES) == 0


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_asyncio(driver, plain, take, value, pool):
    engine = create_async_engine(plain.replace("://", f"+{driver}://"))
    gate = PostgresGate(engine)

    def next_token():
        return pool.submit(take).result(PATIENCE)

    async def write(after=None):
        if after:
            await after.wait()
        async with AsyncSession(engine) as session, session.begin():
            await session.execute(text(ADD))

    async def with_sqlalchemy():
        async with AsyncSession(engine) as session, gate.job(session, next_token()):
            await asyncio.gather(write(), write())
        assert value(JOINED) == 0
        evicted = asyncio.Event()
        bystander = asyncio.create_task(write(evicted))
        with stale():
            async with gate.job(engine, next_token()):
                await asyncio.gather(write(), write())
                next_token()
                evicted.set()
                await bystander
                await write()

    async def with_the_driver():
        if driver == "asyncpg":
            connection = await asyncpg.connect(plain)
        else:
            connection = await psycopg.AsyncConnection.connect(plain, autocommit=True)
        async with gate.job(connection, next_token()):
            await connection.execute(ADD)
        with stale():
            async with gate.job(connection, next_token()):
                next_token()
                await connection.execute(ADD)

    async def main():
        await with_sqlalchemy()
        await with_the_driver()
        await engine.dispose()

    asyncio.run(main())
    assert value(WRITES) == 6


def test_arming_waits_for_an_index_build(plain, gate, take, value, pool):
    with (
        psycopg.connect(plain, autocommit=True) as builder,
        psycopg.connect(plain) as idle,
        psycopg.connect(plain) as writer,
    ):
        token = take()
        with stale(), gate.job(builder, token), gate.job(idle, token):
            writer.execute(ADD)
            index = "CREATE INDEX CONCURRENTLY built ON account (balance)"
            build = pool.submit(builder.execute, index)
            until(lambda: value("SELECT to_regclass('built')"))
            successor = pool.submit(take)
            activity = f"pg_stat_get_activity({idle.info.backend_pid})"
            until(lambda: not value(f"SELECT count(*) FROM {activity}"))
            # Past the grace, only the build keeps its session alive.
            writer.execute("SELECT pg_sleep(1.2)")
            writer.commit()
            successor.result(PATIENCE)
            build.exception(PATIENCE)
    assert value("SELECT indisvalid FROM pg_index WHERE indexrelid = 'built'::regclass")
