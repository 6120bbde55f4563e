"""The client installs the engine, but leaves a used one of 0.15.0 to the command."""

import page
import psycopg
import pytest
import releases
from postgres import PASSWORD, PgBouncer, program, sql
from support import PATIENCE, in_full_tier, until

import holdfast

DUMPS = releases.recorded("pglock*.pgdump")
NAMES = [releases.name_of(dump) for dump in DUMPS]
LAST_OLD = DUMPS[NAMES.index("b2808135-pglock")]  # of 0.15.0
OLD = DUMPS[: DUMPS.index(LAST_OLD) + 1]
# The required tier has one dump of each shape.
REQUIRED = [OLD[0], releases.recorded("pglock-runs.pgdump")[0], LAST_OLD]
OTHERS = [dump for dump in OLD if dump not in REQUIRED]
APP = f"app:{PASSWORD}"
GRANT = """GRANT USAGE ON SCHEMA holdfast TO app;
    GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO app"""
REFUSAL = "0.15 or earlier.*run: holdfast engine install"

both_routes = pytest.mark.parametrize("backend", ["psycopg", "psycopg2-pooled"])
old_dumps = pytest.mark.parametrize(
    "dump", [*REQUIRED, *in_full_tier(*OTHERS)], ids=releases.name_of
)


def restore(lockdb, dump, is_used=True):
    command = [program("pg_restore"), "--no-owner", "-d", lockdb.direct, dump]
    lockdb.sql("DROP SCHEMA IF EXISTS holdfast CASCADE")
    if is_used:
        page.run(*command)
    else:
        page.run(*command, "--schema-only")
        page.run(*command, "--data-only", "--table=holdfast_lock_domain")
    lockdb.sql(GRANT)


def contents(lockdb):
    lines = page.run(program("pg_dump"), lockdb.direct).splitlines()
    return [line for line in lines if "restrict " not in line]  # its key is random


@both_routes
@old_dumps
def test_a_used_old_engine_is_refused(lockdb, connect, dump):
    restore(lockdb, dump)
    before = contents(lockdb)
    job = connect(engine=lockdb.entrance.url(lockdb.database, APP))
    for client in (connect(), job):
        with pytest.raises(holdfast.Invalid, match=REFUSAL):
            client.acquire("new", wait=3600)
        with pytest.raises(holdfast.Invalid, match=REFUSAL):
            client.inspect("new")
    with pytest.raises(psycopg.errors.RaiseException, match=REFUSAL):
        lockdb.sql(holdfast.engine_install_sql())
    assert contents(lockdb) == before
    # Some dumps have holders whose leases last for a century.
    lockdb.sql("UPDATE holdfast.holdfast_lock_session SET heard = now() - 2 * ttl")
    lockdb.cli("engine", "install")
    assert job.run_once_for("new", "monday", id, max_hold=3600)


@both_routes
@old_dumps
def test_the_owner_migrates_an_unused_old_engine(lockdb, connect, dump):
    restore(lockdb, dump, is_used=False)
    before = contents(lockdb)
    job = connect(engine=lockdb.entrance.url(lockdb.database, APP))
    remedy = "role app cannot.*as postgres, run: holdfast engine install"
    with pytest.raises(holdfast.Denied, match=remedy):
        job.acquire("new", wait=3600)
    owner = connect()
    assert owner.inspect("new") == holdfast.LockInfo("new")
    assert contents(lockdb) == before
    # A scheduled job reads its lock before it has a session.
    assert owner.run_once_for("first", holdfast.Schedule("@yearly", "UTC"), id)
    assert job.run_once_for("new", "monday", id, max_hold=3600)


@both_routes
def test_an_old_engine_is_restored_under_a_live_client(lockdb, client):
    grant = client.acquire("new")
    assert client.inspect("new").holder
    restore(lockdb, LAST_OLD)
    with pytest.raises(holdfast.Invalid, match=REFUSAL):
        client.acquire("next", wait=PATIENCE)
    with pytest.raises(holdfast.Invalid, match=REFUSAL):
        client.inspect("new")
    assert grant.wait_lost(0)
    grant.release()


@pytest.mark.parametrize("backend", ["psycopg"])
def test_waiting_for_a_migration_takes_no_connection(lockdb, connect, pool, caplog):
    """The waiting clients filled the pooler, which the application needs too."""
    with PgBouncer(lockdb.cluster, pool_size=1) as lockdb.entrance:
        with psycopg.connect(lockdb.direct) as migration:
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
    assert "COPY holdfast.holdfast_request " in dump
