"""Faults that are particular to this client. clients/conformance has the others."""

import signal

import psycopg
import pytest
from support import PATIENCE, finish, start_python, until

import holdfast
from holdfast.gates import PostgresGate

REQUESTS = "holdfast.holdfast_request"
# Records how each transaction that ends a request commits.
RECORD_COMMITS = f"""
CREATE TABLE commits (lock text, setting text);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO commits VALUES (OLD.lock, current_setting('synchronous_commit'));
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER record AFTER DELETE ON {REQUESTS} INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION record()"""


def borrow(client):
    """Lock until the caller has run a whole acquire itself, and return that grant."""

    def attempt():
        for _ in range(10):
            client.acquire("a").release()
        grant = client.acquire("a")
        return grant if client._state().loans.new_holds("a") else grant.release()

    return until(attempt)


def test_a_lone_caller_learns_of_losses_and_survives_faults(lockdb, connect):
    client = connect(ttl=9)
    with psycopg.connect(lockdb.direct, autocommit=True) as admin:
        for waits_for_keepalive in (True, False):
            grant = borrow(client)
            admin.execute(f"DELETE FROM {REQUESTS}")
            if waits_for_keepalive:
                assert grant.wait_lost(PATIENCE)
            else:
                with pytest.raises(holdfast.LockLost, match="revoked"):
                    grant.release()
            grant.release()
            with pytest.raises(holdfast.LockLost, match="revoked"):
                grant.check()
    grant = borrow(client)
    assert lockdb.backends("pg_terminate_backend(pid)")
    grant.release()
    with pytest.raises(holdfast.LockLost, match="it was released"):
        grant.check()
    until(lambda: lockdb.is_free("a"))


def test_a_lone_caller_learns_that_its_session_has_ended(lockdb, client):
    """An ended session keeps its requests until another call removes them."""
    grant = borrow(client)
    expire = "SET ended = now(), end_cause = 'expired'"
    lockdb.sql(f"UPDATE holdfast.holdfast_session {expire}")
    with pytest.raises(holdfast.LockLost):
        grant.release()


def test_only_a_plain_release_is_not_synced(lockdb, client, other):
    lockdb.sql(holdfast.engine_install_sql() + RECORD_COMMITS)

    def commits():
        return lockdb.sql("DELETE FROM commits WHERE lock <> 'a' RETURNING setting")

    client.acquire("b").release()
    assert commits() == ["off"]
    with other.lock("b"):
        with pytest.raises(holdfast.Busy):
            client.acquire("b", wait=1)
        assert until(commits) == ["on"]
    assert commits() == ["off"]
    other.close()
    # A lone caller runs the release itself, also of a grant from before the loan.
    grant = client.acquire("b")
    borrow(client).release()
    grant.release()
    assert commits() == ["off"]


@pytest.mark.parametrize("backend", ["psycopg", "psycopg2"])
def test_a_grant_that_a_crash_has_brought_back_is_dropped(lockdb, client):
    """No keepalive is due, so only the reconnect can cause one."""
    lockdb.sql(holdfast.engine_install_sql() + RECORD_COMMITS)
    with client.lock("anchor") as anchor:
        with client.lock("b"):
            lockdb.sql(f"SELECT * INTO saved FROM {REQUESTS} WHERE lock = 'b'")
        lockdb.sql(f"INSERT INTO {REQUESTS} TABLE saved; DELETE FROM commits")
        lockdb.cluster.crash()
        lockdb.cluster.start()
        until(lambda: lockdb.is_free("b"))
        assert lockdb.sql("SELECT setting FROM commits") == ["on"]
        anchor.check()


PAUSED = """
import os, psycopg
from holdfast.gates import PostgresGate

gate = PostgresGate(lambda: psycopg.connect(os.environ["URL"]))
grant = holdfast.Client(ttl=3).acquire("a", wait=120, arm=[gate])
input("holding\\n")
for token in (grant, grant.token):
    try:
        with gate.transaction(token):
            print("accepted")
    except holdfast.HoldfastError as error:
        print(error.kind)
"""


def test_a_paused_holder_is_refused(lockdb, client):
    lockdb.sql(PostgresGate.install_sql())
    gate = PostgresGate(lambda: psycopg.connect(lockdb.direct))
    with start_python(PAUSED, URL=lockdb.direct) as holder:
        assert holder.stdout.readline() == "holding\n", holder.stderr.read()
        holder.send_signal(signal.SIGSTOP)
        try:
            client.acquire("a", wait=PATIENCE, arm=[gate]).release()
        finally:
            holder.send_signal(signal.SIGCONT)
        holder.stdin.write("\n")
        assert finish(holder)[0] == "lost\nstale\n"
