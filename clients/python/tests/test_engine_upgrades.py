"""The client uses the engine only if it is whole and safe, and else installs it."""

import contextlib
import os
import subprocess
import sys

import page
import psycopg
import pytest
import releases
from postgres import PASSWORD, PgBouncer, program, sql
from support import PATIENCE, in_full_tier, until

import holdfast

DUMPS = releases.recorded("pglock*.pgdump")
# Release 0.15.0 is the first with safe SQL.
FIRST_SAFE = [dump.parent.name for dump in DUMPS].index("b2808135")
UNSAFE, SAFE = DUMPS[:FIRST_SAFE], DUMPS[FIRST_SAFE:]
# The required tier has one dump of each shape.
REQUIRED = [UNSAFE[0], releases.recorded("pglock-runs.pgdump")[0], UNSAFE[-1], SAFE[0]]
OTHERS = [dump for dump in DUMPS if dump not in REQUIRED]
APP = f"app:{PASSWORD}"
GRANT = """GRANT USAGE ON SCHEMA holdfast TO app;
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app"""
FUNCTIONS = """SELECT xmin::text FROM pg_proc
    WHERE pronamespace = 'holdfast'::regnamespace ORDER BY oid"""
REVISION = """SELECT min(coalesce(substring(prosrc FROM 'revision ([0-9]+)')::int, 0))
    FROM pg_proc WHERE pronamespace = 'holdfast'::regnamespace"""
HEARD = "SELECT heard FROM holdfast.holdfast_lock_session WHERE label = 'holder'"
HOLDER = """import sys, holdfast
with holdfast.Client(engine=sys.argv[1], ttl=600, label="holder") as client:
    with client.lock("held"):
        print("held", flush=True)
        for _ in sys.stdin:
            client._state().current._renewal.renew_now()"""

both_routes = pytest.mark.parametrize("backend", ["psycopg", "psycopg2-pooled"])


def restore(lockdb, dump):
    lockdb.sql("DROP SCHEMA IF EXISTS holdfast CASCADE")
    page.run(program("pg_restore"), "--no-owner", "-d", lockdb.direct, dump)


def is_safe(lockdb):
    has_jobs = lockdb.sql("SELECT to_regclass('holdfast.holdfast_job')") != [None]
    return has_jobs and lockdb.sql(REVISION)[0] >= 6


@contextlib.contextmanager
def released_holder(lockdb):
    """The last release's client holds a lock, and must be able to renew it later."""
    env = os.environ | {"PYTHONPATH": str(releases.tree() / "clients/python/src")}
    command = [sys.executable, "-c", HOLDER, lockdb.address]
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with subprocess.Popen(command, env=env, **pipes) as holder:
        assert holder.stdout.readline() == "held\n"
        yield
        heard = lockdb.sql(HEARD)
        print(file=holder.stdin, flush=True)
        until(lambda: lockdb.sql(HEARD) > heard)
    assert holder.returncode == 0


@contextlib.contextmanager
def holder_in_sql(lockdb):
    """Like released_holder, for SQL that every supported client would upgrade."""
    for call in (
        "open('holder', 3600000, 'channel', 'holder', '')",
        "acquire('holder', 0, 1, 'held', true)",
    ):
        sql(lockdb.address, f"SELECT holdfast.holdfast_lock_{call}")
    yield
    renewal = "SELECT holdfast.holdfast_lock_keepalive('holder')->'held'->0->>'grant'"
    assert sql(lockdb.address, renewal) == ["0.1"]


@both_routes
@pytest.mark.parametrize(
    "dump", [*REQUIRED, *in_full_tier(*OTHERS)], ids=releases.name_of
)
def test_the_owner_upgrades_what_a_job_role_refuses(lockdb, connect, dump):
    restore(lockdb, dump)
    lockdb.sql(GRANT)
    job = connect(engine=lockdb.entrance.url(lockdb.database, APP))
    functions = lockdb.sql(FUNCTIONS)
    with released_holder(lockdb) if dump in SAFE else holder_in_sql(lockdb):
        holder = job.inspect("held").holder
        assert holder.label == "holder"
        if dump in UNSAFE:
            remedy = "role app cannot.*as postgres, run: holdfast engine install"
            with pytest.raises(holdfast.Denied, match=remedy):
                job.acquire("new", wait=3600)
            assert lockdb.sql(FUNCTIONS) == functions
        for client in (connect(), job):
            with pytest.raises(holdfast.Busy) as caught:
                client.acquire("held", wait=0)
            assert caught.value.holder.token == holder.token
        assert is_safe(lockdb)
        assert (lockdb.sql(FUNCTIONS) == functions) == (dump in SAFE)
        assert job.run_once_for("new", "monday", id, max_hold=3600)


@both_routes
def test_old_sql_is_restored_under_a_live_client(lockdb, client):
    grant = client.acquire("new")
    restore(lockdb, UNSAFE[-1])
    assert not is_safe(lockdb)
    with client.lock("next", wait=PATIENCE):
        assert is_safe(lockdb)
    assert grant.wait_lost(0)
    grant.release()


@pytest.mark.parametrize("backend", ["psycopg"])
def test_waiting_for_a_migration_takes_no_connection(lockdb, connect, pool, caplog):
    """The waiting clients filled the pooler, and the holders could not renew."""
    restore(lockdb, UNSAFE[-1])
    with PgBouncer(lockdb.cluster, pool_size=1) as lockdb.entrance:
        with holder_in_sql(lockdb), psycopg.connect(lockdb.direct) as migration:
            migration.execute(holdfast.engine_install_sql())
            client = connect(engine=lockdb.address)
            waits = [
                pool.submit(client.run_once_for, str(wait), "monday", id, wait=wait)
                for wait in (None, 3600)
            ]
            for wait in (0, 3):
                with pytest.raises(holdfast.Unavailable, match="perhaps a migration"):
                    client.acquire("new", wait=wait)
            assert sql(lockdb.address, "SELECT 1") == [1]
            assert not any(wait.done() for wait in waits)
        assert all(wait.result(PATIENCE) for wait in waits)
        client.close()


@both_routes
def test_a_try_outlasts_a_brief_install(lockdb, client, pool):
    earlier = lockdb.cluster.log()
    with psycopg.connect(lockdb.direct) as installer:
        installer.execute(holdfast.engine_install_sql())
        attempt = pool.submit(client.run_once_for, "new", "monday", id, wait=0)
        until(lambda: "ERROR:  another" in lockdb.cluster.log().removeprefix(earlier))
    assert attempt.result(PATIENCE)


@pytest.mark.parametrize("backend", ["psycopg"])
def test_a_backup_role_can_dump_after_the_first_lock(lockdb, client):
    lockdb.sql("CREATE TABLE invoice (id int); GRANT SELECT ON invoice TO app")
    client.acquire("new").release()
    dump = page.run(program("pg_dump"), lockdb.cluster.url(lockdb.database, APP))
    assert "COPY holdfast.holdfast_lock " in dump
