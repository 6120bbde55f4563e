"""Fenced blocks beside the caches, hooks and binds of SQLAlchemy's sessions."""

import asyncio
import contextlib
import sys

import page
import pytest
import sqlalchemy
from sqlalchemy import event, orm, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import PACKAGE, cli
from test_fenced import NOTE, Base, Invoice, read

import holdfast
from holdfast.gates import PostgresGate

BALANCES = "SELECT array_agg(balance ORDER BY id) FROM account"


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]
    invoices: orm.Mapped[list[Invoice]] = orm.relationship(
        primaryjoin="foreign(Invoice.id) >= Account.id", viewonly=True, lazy="raise"
    )


@pytest.fixture
def engine(plain):
    engine = sqlalchemy.create_engine(plain)
    yield engine
    assert engine.pool.checkedout() == 0
    engine.dispose()


@pytest.fixture
def gate(engine):
    return PostgresGate(engine)


@pytest.fixture
def grant(gate, client, name):
    with client.lock(name, arm=[gate]) as grant:
        yield grant


def run_async(url, main):
    async def run():
        engine = create_async_engine(url.replace("://", "+asyncpg://"))
        try:
            await main(engine)
        finally:
            await engine.dispose()

    asyncio.run(run())


def test_objects_from_before_the_lock_are_reloaded(plain, gate, grant, client):
    """The identity map answered a second load, and an update was lost."""

    async def main(engine):
        async with AsyncSession(engine, expire_on_commit=False) as session:
            eager = [orm.selectinload(Account.invoices)]
            account = await session.get(Account, 7, options=eager)
            deleted = await session.get(Account, 9)
            await session.commit()
            read(plain, "UPDATE account SET balance = 200 RETURNING id")
            read(plain, "DELETE FROM account WHERE id = 9 RETURNING id")
            read(plain, "INSERT INTO invoice VALUES (8, false, '') RETURNING id")
            async with gate.fenced(session, grant):
                assert (account.balance, len(account.invoices)) == (200, 2)
                assert deleted and await session.get(Account, 9) is None
                read(plain, "UPDATE account SET balance = 300 RETURNING id")
                later = await client.acquire_async(f"{grant.name}2", arm=[gate])
                await gate.carry_async(session, later)
                account.balance += 1
            await later.release_async()

    run_async(plain, main)
    assert read(plain, BALANCES) == [301]


def test_binds_and_replicas(plain, engine, gate, grant):
    class Routing(orm.Session):
        def get_bind(self, mapper=None, clause=None, **options):
            writes = self._flushing or isinstance(clause, sqlalchemy.Update)
            return engine if writes else replica

    other = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)
    for default in (None, other):
        with orm.Session(default, binds={Account: other, Invoice: engine}) as session:
            with gate.fenced(session, grant):
                session.get(Invoice, 7).note += "x"
                session.execute(text("SELECT 1"), bind_arguments={"mapper": Account})
    url = f"{plain}?application_name=replica"
    replica = sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)
    with Routing() as session, pytest.raises(holdfast.Invalid, match="get_bind"):
        with gate.fenced(session, grant):
            with contextlib.suppress(holdfast.Invalid):
                session.get(Invoice, 7)
            session.get(Invoice, 7).note += "y"
    assert read(plain) == "xx"


def test_carry_flushes_under_the_previous_token(plain, engine, gate, client):
    install = ("gate", "sql", "install", "--dsn", plain, "--table", "account")
    cli(*install, "--lock-template", "account/{id}")
    with client.lock_all(["account/7", "account/9"], arm=[gate]) as locks:
        with orm.Session(engine) as session, gate.fenced(session, locks):
            for number, change in ((7, -30), (9, 30)):
                gate.carry(session, locks[f"account/{number}"])
                session.get(Account, number).balance += change
    assert read(plain, BALANCES) == [70, 130]


def swallow_an_error(target):
    with contextlib.suppress(sqlalchemy.exc.DBAPIError):
        target.execute(text("SELECT 1 / 0"))


def lose_the_broker(target):
    raise ConnectionError("the broker is down")


@pytest.mark.parametrize(
    "moment, hook, error, commits",
    [
        ("before_commit", swallow_an_error, holdfast.Refused, False),
        ("before_commit", lose_the_broker, ConnectionError, False),
        ("commit", swallow_an_error, holdfast.Refused, False),
        ("commit", lose_the_broker, ConnectionError, False),
        ("after_commit", lose_the_broker, ConnectionError, True),
    ],
)
def test_hooks_do_not_hide_the_outcome(
    plain, engine, gate, grant, moment, hook, error, commits
):
    """The outcome was guessed from the exception, or from the lack of one."""

    def listen(session):
        target = session.bind if moment == "commit" else session
        event.listen(target, moment, hook, once=True)

    async def main(engine):
        async with AsyncSession(engine) as session:
            listen(session.sync_session)
            for outcome in (pytest.raises(error), contextlib.nullcontext()):
                with outcome:
                    async with gate.fenced(session, grant):
                        await session.execute(text(NOTE))

    with orm.Session(engine) as session:
        listen(session)
        for outcome in (pytest.raises(error), contextlib.nullcontext()):
            with outcome, gate.fenced(session, grant):
                session.execute(text(NOTE))
    run_async(plain, main)
    assert read(plain) == ("xxxx" if commits else "xx")


APPLICATION = """
import os, holdfast, holdfast.gates, pytest, sqlalchemy

engine = sqlalchemy.create_engine(os.environ["DATABASE_URL"])
client, gate = holdfast.Client(ttl=600), holdfast.gates.PostgresGate(engine)

def test_a_job(session):
    for _ in range(2):
        with client.lock("job", arm=[gate]) as grant, gate.fenced(session, grant):
            session.execute(sqlalchemy.text("UPDATE invoice SET note = note || 'x'"))
    client.acquire("job", arm=[gate]).release()
    with pytest.raises(holdfast.Refused), gate.fenced(session, grant.token):
        pass
    assert session.scalar(sqlalchemy.text("SELECT note FROM invoice")) == "xx"
"""


def test_a_fixture_that_rolls_back(plain, client, name, monkeypatch):
    async def main(engine):
        gate = PostgresGate(engine)
        async with engine.connect() as connection:
            await connection.begin()
            session = AsyncSession(connection, join_transaction_mode="create_savepoint")
            with gate.in_test(connection):
                for target in (session, connection):
                    async with client.lock(name, arm=[gate]) as grant:
                        async with gate.fenced(target, grant):
                            await target.execute(text(NOTE))
            assert await connection.scalar(text("SELECT note FROM invoice")) == "xx"

    run_async(plain, main)
    monkeypatch.setenv("DATABASE_URL", plain)
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    page.write_example("conftest.py")
    page.write("app.py", APPLICATION)
    assert "1 passed" in page.run(sys.executable, "-m", "pytest", "app.py")
    assert read(plain) == ""
