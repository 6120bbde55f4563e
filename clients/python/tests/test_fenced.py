"""`PostgresGate.fenced` and the gate's connections.

The table in clients/ormtest covers lost locks and failed transactions.
"""

import asyncio
import contextlib
import functools

import asyncpg
import psycopg
import psycopg2
import psycopg2.extras
import psycopg_pool
import pytest
import sqlalchemy
from psycopg.rows import dict_row, scalar_row
from sqlalchemy import orm, text
from sqlalchemy.ext.asyncio import create_async_engine
from support import PATIENCE, cli, until

import holdfast
import holdfast.testing
from holdfast.gates import PostgresGate
from holdfast.gates._pg import schema

pytestmark = pytest.mark.backends

NOTE = "UPDATE invoice SET note = note || 'x'"
UNGUARDED = "UPDATE account SET balance = 0"
SETTING = "application_name"
SLEEPERS = """SELECT count(*) FROM pg_stat_activity
    WHERE wait_event = 'PgSleep' AND datname = current_database()"""


class Base(orm.DeclarativeBase):
    pass


class Invoice(Base):
    __tablename__ = "invoice"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    note: orm.Mapped[str]


@pytest.fixture(params=["psycopg", "psycopg2"])
def engine(request, url):
    engine = sqlalchemy.create_engine(url.replace("://", f"+{request.param}://"))
    yield engine
    engine.dispose()


def read(url, query="SELECT note FROM invoice"):
    with psycopg.connect(url) as connection:
        return connection.execute(query).fetchone()[0]


def new_gate(source):
    return PostgresGate(source)


def test_isolation_of_one_block(engine, url, client, name):
    gate, show = new_gate(engine), "SHOW transaction_isolation"
    with client.lock(name, arm=[gate]) as grant, orm.Session(engine) as session:
        with psycopg.connect(url) as plain:
            for connection, sql in ((session, text(show)), (plain, show)):
                for level in ("serializable", None):
                    with gate.fenced(connection, grant, isolation=level):
                        row = connection.execute(sql).fetchone()
                    assert row[0] == (level or "read committed")
        with pytest.raises(holdfast.Invalid, match="isolation"):
            gate.fenced(session, grant, isolation="serializable; COMMIT")


def test_sqlalchemy(engine, url, client, name):
    sessions = orm.scoped_session(orm.sessionmaker(engine))
    for source in (engine, engine.connect, engine.raw_connection):
        gate = new_gate(source)
        with client.lock(name, arm=[gate]) as grant:
            with gate.fenced(sessions, grant):
                sessions.get(Invoice, 7).note += "x"  # flushed by the gate
            with gate.transaction(grant) as cursor:
                cursor.execute(NOTE)
    assert read(url) == "x" * 6
    assert engine.pool.checkedout() == 0
    with engine.connect() as connection:  # arming has left no autocommit behind
        connection.execute(text(UNGUARDED))
    assert read(url, "SELECT min(balance) FROM account") == 100


def test_sqlalchemy_mistakes(engine, url, client, name):
    gate = new_gate(engine)
    with client.lock(name, arm=[gate]) as grant:
        for wrong in (engine, engine.pool, orm.sessionmaker(engine), orm.Session, None):
            with pytest.raises(holdfast.Invalid, match="cannot hold a transaction"):
                with gate.fenced(wrong, grant):
                    pass
        with engine.connect() as outer, outer.begin():
            with pytest.raises(holdfast.Invalid, match="outside the transaction"):
                with gate.fenced(orm.Session(outer), grant):
                    pass
        with orm.Session(engine) as session:
            for afterwards in ("SELECT 1", None):
                with pytest.raises(holdfast.Invalid, match="by itself"):
                    with gate.fenced(session, grant):
                        session.execute(text(NOTE))
                        session.rollback()
                        if afterwards:
                            session.execute(text(afterwards))
            with pytest.raises(sqlalchemy.exc.IntegrityError):
                with gate.fenced(session, grant):
                    session.add(Invoice(id=7, note="twice"))
            with gate.fenced(session, grant):
                session.execute(text(NOTE))
    assert read(url) == "x"


def test_rows_of_any_type(url, client, name):
    for connect in (
        lambda: psycopg.connect(url, row_factory=dict_row),
        lambda: psycopg.connect(url, row_factory=scalar_row, autocommit=True),
        lambda: psycopg2.connect(url, cursor_factory=psycopg2.extras.RealDictCursor),
    ):
        gate = new_gate(connect)
        with client.lock(name, arm=[gate]) as grant:
            with contextlib.closing(connect()) as connection:
                before = connection.autocommit
                with gate.fenced(connection, grant):
                    connection.cursor().execute(NOTE)
                assert connection.autocommit == before
    assert read(url) == "xxx"


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_open_transactions_of_the_gates_connections(driver, url, client, name):
    """The gate used to commit whatever transaction it found."""

    @contextlib.contextmanager
    def set_up_and_lend():
        connection.cursor().execute("SET application_name = 'shop'")
        yield connection

    with contextlib.closing(driver.connect(url)) as connection:
        gate = new_gate(set_up_and_lend)
        with client.lock(name, arm=[gate]) as grant, gate.transaction(grant) as cursor:
            cursor.execute("UPDATE invoice SET note = current_setting(%s)", [SETTING])
        connection.cursor().execute(UNGUARDED)
        for source in (set_up_and_lend, lambda: connection):
            with pytest.raises(holdfast.Invalid, match="outside the transaction"):
                client.acquire(name, arm=[new_gate(source)])
        assert read(url, "SELECT min(balance) FROM account") == 100
        connection.commit()
    assert read(url, "SELECT min(balance) FROM account") == 0
    assert read(url) == "shop"


def test_a_lock_that_ends_before_the_commit(url, client, name):
    install = ("gate", "sql", "install", "--dsn", url, "--table", "account")
    cli(*install, "--lock-template", "account/{id}")
    gate = new_gate(lambda: psycopg.connect(url))
    with client.lock(name, arm=[gate]) as grant:
        with pytest.raises(holdfast.LockLost, match="outside the transaction"):
            with gate.transaction(grant) as cursor:
                cursor.execute(NOTE)
                with client.lock("account/7", arm=[gate]) as inner:
                    gate.carry(cursor, inner)
    assert read(url) == ""


def test_asynchronous_sources(url, client, name):
    async def write(source, connection, statement=NOTE):
        gate = new_gate(source)
        async with client.lock(name, arm=[gate]) as grant:
            async with gate.fenced(connection, grant):
                await gate.carry_async(connection, grant)
                await connection.execute(statement)
            with pytest.raises(holdfast.Invalid, match="async"):
                with gate.fenced(connection, grant):
                    pass

    async def main():
        async with asyncpg.create_pool(url, min_size=1) as pool:
            async with pool.acquire() as connection:
                for source in (pool, pool.acquire, lambda: asyncpg.connect(url)):
                    await write(source, connection)
                await write(lambda: psycopg.connect(url), connection)
        async with psycopg_pool.AsyncConnectionPool(url, open=False) as pool:
            async with pool.connection() as connection:
                await write(pool, connection)
                connect = functools.partial(psycopg.AsyncConnection.connect, url)
                await write(connect, connection)
        for driver in ("asyncpg", "psycopg"):
            engine = create_async_engine(url.replace("://", f"+{driver}://"))
            async with engine.connect() as connection:
                await write(engine, connection, text(NOTE))
            await engine.dispose()

    asyncio.run(main())
    assert read(url) == "x" * 8
    with pytest.raises(holdfast.Invalid, match="async with"):
        client.acquire(name, arm=[new_gate(lambda: asyncpg.connect(url))])


def test_a_loss_cancels_the_transaction_and_frees_the_pool(url, name):
    def lose_during_the_statement():
        # PostgreSQL ignores a cancellation that arrives before the statement starts.
        until(lambda: read(url, SLEEPERS))
        service.lose(name)

    async def main():
        async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool:
            gate, loop = new_gate(pool), asyncio.get_running_loop()
            with pytest.raises(holdfast.LockLost):
                async with client.lock(name, arm=[gate]) as grant:
                    async with pool.acquire() as held, gate.fenced(held, grant):
                        await held.execute(NOTE)
                        loop.run_in_executor(None, lose_during_the_statement)
                        await held.execute("SELECT pg_sleep($1)", PATIENCE)
            return await pool.fetchval("SELECT note FROM invoice")

    service = holdfast.testing.Service()
    with service.client() as client:
        assert asyncio.run(main()) == ""


def test_blocked_arming_gives_up_and_frees_the_pool(url, client, name, monkeypatch):
    async def arm(source, grant):
        gate = new_gate(source)
        with psycopg.connect(url) as blocker, monkeypatch.context() as patch:
            blocker.execute("LOCK holdfast.holdfast_gate_intent")
            patch.setattr(schema, "_ARM_SECONDS", 0.6)
            with pytest.raises(holdfast.Refused, match="undrained"):
                await gate.arm_async(grant)
        await gate.arm_async(grant)

    async def main(grant):
        async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool:
            await arm(pool, grant)
        for driver in ("asyncpg", "psycopg"):
            engine = create_async_engine(url.replace("://", f"+{driver}://"))
            await arm(engine, grant)
            await engine.dispose()
        await arm(lambda: psycopg.connect(url), grant)

    with client.lock(name) as grant:
        asyncio.run(main(grant))
