"""What the client does with the tables of jobs, and a job at shutdown."""

import signal

import psycopg
import pytest
from support import PATIENCE, finish, in_full_tier, start_python, until

import holdfast

REQUESTS = "holdfast.holdfast_request"
LIMIT = f"SELECT extract(epoch FROM revoke_at - since) FROM {REQUESTS} WHERE lock = 'a'"
PAUSE_CONFIRMATION = """
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql
AS $$ BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END $$;
CREATE TRIGGER pause AFTER UPDATE ON holdfast.holdfast_request
FOR EACH ROW WHEN (NEW.stage = 'running') EXECUTE FUNCTION pause()"""


def execute(lockdb, script):
    with psycopg.connect(lockdb.direct) as connection:
        connection.execute(script)


def test_a_maximum_hold_ends_a_job(lockdb, connect):
    client = connect(ttl=15)

    def hang(grant):
        assert lockdb.sql(LIMIT) == [3600]
        lockdb.sql(f"UPDATE {REQUESTS} SET revoke_at = now() WHERE lock = 'a'")
        assert grant.wait_lost(PATIENCE)

    with client.lock("bystander", max_hold=3600):
        with pytest.raises(holdfast.LockLost, match="maximum hold"):
            client.run_once_for("a", "monday", hang, max_hold=3600)
    assert client.run_once_for("a", "tuesday", id)


def test_a_lone_caller_keeps_its_maximum_hold(lockdb, client):
    """After some calls in a row, such a caller runs its own queries."""
    for _ in range(30):
        client.acquire("b", max_hold=60).release()
    with client.lock("a", max_hold=3600):
        assert lockdb.sql(LIMIT) == [3600]


def test_a_skip_because_of_another_schema_fails(lockdb, connect):
    """Staging's run made production skip its job."""
    staging = connect(engine=f"{lockdb.address}?schema=staging")
    replica = connect(engine=f"{lockdb.address}?schema=staging")
    production = connect()
    message = "schema 'public', because a run in schema 'staging'.* lock names"

    def check_refusals(grant):
        for options in ({}, {"wait": 0}, {"wait": 0, "retry_failed": True}):
            with pytest.raises(holdfast.Invalid, match=message):
                production.run_once_for("billing", "monday", pytest.fail, **options)

    assert staging.run_once_for("billing", "monday", check_refusals)
    check_refusals(None)
    assert not replica.run_once_for("billing", "monday", pytest.fail)
    assert production.run_once_for("production/billing", "monday", id)


@pytest.mark.parametrize(
    "backend", ["psycopg", *in_full_tier("psycopg-pooled", "psycopg2-pooled")]
)
def test_a_search_path_that_a_pooler_has_kept_is_no_other_schema(lockdb, connect):
    assert connect().run_once_for("billing", "monday", id)
    with psycopg.connect(lockdb.address, autocommit=True) as stranger:
        stranger.execute("SET search_path = tenant")
    assert not connect().run_once_for("billing", "monday", pytest.fail)


def test_a_signal_during_the_confirmation_lets_the_job_run(lockdb):
    execute(lockdb, holdfast.engine_install_sql() + PAUSE_CONFIRMATION)
    code = """
    import signal
    client = holdfast.Client(ttl=300)
    signal.signal(signal.SIGTERM, lambda *_: print(client.close(grace=300)))
    print(client.run_once_for("a", "monday", id))
    """
    with psycopg.connect(lockdb.direct) as blocker:
        blocker.execute("SELECT pg_advisory_xact_lock(1)")
        process = start_python(code)
        until(lambda: lockdb.backends(where="wait_event = 'advisory'"))
        process.send_signal(signal.SIGTERM)
        assert process.stdout.readline() == "None\n"
    assert finish(process)[0] == "True\n"
    assert lockdb.sql("SELECT outcome FROM holdfast.holdfast_runs") == ["succeeded"]
