"""Outages of a gate's database, refused logins, and passwords that change."""

import asyncio
import contextlib
import functools

import asyncpg
import psycopg
import psycopg2
import pytest
import sqlalchemy
from postgres import PASSWORD, PgBouncer, Postgres, sql
from support import PATIENCE, in_full_tier, until

import holdfast
from holdfast._engine import drivers
from holdfast.gates import PostgresGate

LOGIN = f"app:{PASSWORD}"
AURORA = """ALTER FUNCTION pg_current_wal_lsn RENAME TO original_wal_lsn;
    CREATE FUNCTION pg_catalog.pg_current_wal_lsn() RETURNS pg_lsn
    LANGUAGE plpgsql AS $$ BEGIN
    RAISE 'WAL control functions cannot be executed' USING ERRCODE = '55000'; END $$"""


@pytest.fixture(scope="module")
def primary():
    with Postgres() as running:
        sql(running.url(), f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")
        sql(running.url(), holdfast.engine_install_sql(job_roles=["app"]))
        sql(running.url(), "ALTER SYSTEM SET max_connections = 12")
        running.crash()
        running.start()
        yield running


@pytest.fixture(params=["psycopg", *in_full_tier("psycopg2")])
def driver(request, monkeypatch):
    name = request.param
    monkeypatch.setattr(drivers, "_DRIVERS", {name: drivers._DRIVERS[name]})


@contextlib.contextmanager
def stopped(server):
    server.crash()
    try:
        yield
    finally:
        server.start()


@contextlib.contextmanager
def starting(server):
    server.crash()
    server.start_without_logins()
    try:
        yield
    finally:
        server.promote()


@contextlib.contextmanager
def full(server):
    with contextlib.ExitStack() as connections:
        # A session that is just ending would leave its place to the job.
        others = """SELECT count(*) FROM pg_stat_activity
            WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"""
        first = psycopg.connect(server.url(), autocommit=True)
        connections.enter_context(first)
        until(lambda: first.execute(others).fetchone() == (0,))
        with pytest.raises(psycopg.OperationalError, match="too many clients"):
            for _ in range(12):
                connections.enter_context(psycopg.connect(server.url()))
        yield


def test_a_short_outage_gets_no_warning(primary, connect, name, caplog, monkeypatch):
    monkeypatch.setattr("holdfast._engine.pool._QUIET_SECONDS", 3600)
    client = connect(engine=primary.url(login=LOGIN))
    with stopped(primary), pytest.raises(holdfast.Unavailable):
        client.acquire(name, wait=0.5)
    assert "trying again" not in caplog.text


def test_a_wrong_database_fails_at_once_behind_a_pooler(primary, connect):
    with PgBouncer(primary) as pooler:
        with pytest.raises(holdfast.Denied, match="does not exist"):
            connect(engine=pooler.url("missing", LOGIN)).acquire("a", wait=3600)


def run_with(source, url, client, name, wait):
    """Run a job that arms a gate with one kind of connection."""

    def run(connect):
        gates = [PostgresGate(connect)]
        return client.run_once_for(name, "monday", id, wait=wait, arm=gates)

    if source == "asyncpg":
        gates = [PostgresGate(functools.partial(asyncpg.connect, url))]
        job = client.run_once_for_async(name, "monday", id, wait=wait, arm=gates)
        return asyncio.run(job)
    if source == "sqlalchemy":
        return run(sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool))
    return run(lambda: {"psycopg": psycopg, "psycopg2": psycopg2}[source].connect(url))


SOURCES = ["psycopg", "asyncpg", *in_full_tier("psycopg2", "sqlalchemy")]


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("outage", [stopped, *in_full_tier(starting, full)])
def test_a_job_waits_for_the_database_of_its_gate(
    primary, client, pool, name, caplog, outage, source
):
    # The lock came from a server, and the gate's first failure ended the job.
    url = primary.url(login=LOGIN)
    drivers_errors = (psycopg.Error, psycopg2.Error, asyncpg.PostgresError, OSError)
    with outage(primary):
        with pytest.raises((*drivers_errors, sqlalchemy.exc.OperationalError)):
            run_with(source, url, client, name, wait=0.2)
        caplog.clear()
        call = pool.submit(run_with, source, url, client, name, wait=600)
        until(lambda: "cannot be armed" in caplog.text)
    assert call.result(PATIENCE)


@pytest.mark.parametrize("source", ["psycopg", "asyncpg"])
def test_an_outage_is_raised_if_the_wait_ends_behind_a_holder(
    primary, client, connect, pool, name, caplog, source
):
    # Replicas met in their last attempts, and reported a skip of a job that none ran.
    url = primary.url(login=LOGIN)
    with stopped(primary):
        call = pool.submit(run_with, source, url, client, name, wait=5)
        until(lambda: "cannot be armed" in caplog.text or call.done())
        with connect().lock(name), pytest.raises((psycopg.OperationalError, OSError)):
            call.result(PATIENCE)


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("path, login", [("postgres", "app:x"), ("missing", LOGIN)])
def test_a_gates_wrong_login_fails_at_once(primary, client, name, source, path, login):
    with pytest.raises(Exception, match="authentication failed|does not exist"):
        run_with(source, primary.url(path, login), client, name, wait=3600)


@pytest.mark.parametrize("backend", ["psycopg", *in_full_tier("psycopg2-pooled")])
def test_a_server_without_log_positions_is_used(lockdb, client):
    """Aurora has none by default."""
    lockdb.sql(AURORA)
    assert client.run_once_for("a", "monday", id)


@pytest.fixture
def passwords(primary):
    """The past passwords of the role app. The test may add one."""

    class Passwords(list):
        def change(self, password):
            sql(primary.url(), f"ALTER ROLE app PASSWORD $${password}$$")
            self.append(password)

    changing = Passwords([PASSWORD])
    yield changing
    changing.change(PASSWORD)


def end_connections(server):
    sessions = "FROM pg_stat_activity WHERE usename = 'app'"
    sql(server.url(), f"SELECT pg_terminate_backend(pid, 60000) {sessions}")


@pytest.mark.usefixtures("driver")
def test_each_login_has_the_current_password(primary, connect, passwords, name):
    url = primary.url(login="app:outdated")
    client = connect(engine=url, password=lambda: passwords[-1])
    with client.lock(name):
        passwords.change("it's \\ new")
        end_connections(primary)
        assert client.run_once_for(name + "2", "monday", id, wait=PATIENCE)
    with pytest.raises(holdfast.Denied, match="authentication failed") as caught:
        connect(engine=url, password=lambda: PASSWORD).acquire(name, wait=3600)
    assert PASSWORD not in str(caught.value)


def test_an_outage_asks_for_no_password_but_may_change_it(
    primary, connect, pool, passwords, name, caplog, monkeypatch
):
    monkeypatch.setattr("holdfast._engine.pool._QUIET_SECONDS", 0)
    answers = iter([OSError("the vault is down"), "before the outage", PASSWORD])

    def password():
        if isinstance(answer := next(answers), Exception):
            raise answer
        return answer

    client = connect(engine=primary.url(login="app"), password=password)
    with stopped(primary):
        call = pool.submit(client.run_once_for, name, "monday", id, wait=600)
        until(lambda: "raised OSError: the vault is down" in caplog.text)
        with pytest.raises(holdfast.Unavailable, match="refused"):
            client.acquire(name + "2", wait=2)
    assert call.result(PATIENCE)


def test_bad_password_functions(primary, connect):
    url = primary.url(login="app")
    for arguments, message in [
        ({"engine": url, "password": PASSWORD}, "not a function"),
        ({"engine": url, "password": asyncio.sleep}, "async"),
        ({"engine": lambda: PASSWORD}, "password="),
        ({"password": str}, "needs engine"),
    ]:
        with pytest.raises(holdfast.Invalid, match=message) as caught:
            holdfast.Client(**arguments)
        assert PASSWORD not in str(caught.value)
    for result in (None, PASSWORD.encode(), PASSWORD + "\0"):
        with pytest.raises(holdfast.Unavailable, match="want a str") as caught:
            connect(engine=url, password=lambda: result).acquire("a", wait=3600)
        assert PASSWORD not in str(caught.value)
