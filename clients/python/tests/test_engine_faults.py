"""The rules that the client adds to the engine's SQL, and failures of the database."""

import contextlib
import signal
import subprocess

import psycopg
import pytest
from engine import VARIANTS
from postgres import Forwarder, PgBouncer, Postgres, program, sql
from support import PATIENCE, finish, in_full_tier, start_python, until

import holdfast
from holdfast.gates import PostgresGate

REQUESTS = "holdfast.holdfast_lock_request"
# Stops a waiter's poll after it has decided to write nothing.
PAUSE_BEFORE_ANSWER = """
ALTER FUNCTION holdfast.holdfast_lock_answer RENAME TO answer;
CREATE FUNCTION holdfast.holdfast_lock_answer(text, bigint, bigint, text) RETURNS json
LANGUAGE plpgsql AS $$
-- Holdfast engine revision 1000: without this mark, a client would replace it.
BEGIN
    PERFORM pg_advisory_xact_lock_shared(1);
    RETURN holdfast.answer($1, $2, $3, $4);
END $$"""
SLOW_SESSIONS = """
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql
AS $$ BEGIN PERFORM pg_sleep(1); RETURN NULL; END $$;
CREATE TRIGGER pause AFTER INSERT OR UPDATE OF heard ON holdfast.holdfast_lock_session
FOR EACH ROW EXECUTE FUNCTION pause()"""


def test_the_lease_counts_from_the_request(lockdb, connect, other):
    other.acquire("a").release()
    other.close()
    lockdb.sql(SLOW_SESSIONS)
    with connect(ttl=20).lock("a") as grant:
        readings = [grant.remaining()]

        def is_renewed():
            readings.append(grant.remaining())
            return readings[-1] > readings[-2]

        until(is_renewed)
    assert max(readings) <= 17  # less the margin and the delay


def test_calls_are_at_read_committed(lockdb, connect, other):
    other.acquire("a").release()
    other.close()
    lockdb.sql(
        f"""ALTER TABLE {REQUESTS}
        ADD CHECK (current_setting('transaction_isolation') = 'read committed');
        ALTER DATABASE {lockdb.database}
        SET default_transaction_isolation = 'repeatable read'"""
    )
    lockdb.backends("pg_terminate_backend(pid)")  # a pooler keeps them
    assert connect().run_once_for("a", "monday", id)


def test_a_grant_counts_only_after_a_write(lockdb, client, other, pool):
    """Only a commit that has written waits until the standbys have the grant."""
    last_locker = "SELECT xmax::text FROM holdfast.holdfast_lock"
    grant = other.acquire("a")
    lockdb.sql(PAUSE_BEFORE_ANSWER)
    waiter = pool.submit(client.acquire, "a")
    lockdb.await_waiters("a", 1)
    (holder,) = lockdb.sql(f"SELECT session FROM {REQUESTS} WHERE state = 'held'")
    with psycopg.connect(lockdb.direct) as blocker:
        blocker.execute("SELECT pg_advisory_xact_lock(1)")
        until(lambda: lockdb.backends(where="wait_event = 'advisory'"))
        lockdb.expel(holder)
        granter = lockdb.sql(last_locker)
    successor = waiter.result(PATIENCE)
    assert lockdb.sql(last_locker) != granter
    successor.release()
    with pytest.raises(holdfast.LockLost):
        grant.release()


@contextlib.contextmanager
def missing_standby(lockdb):
    lockdb.cluster.configure("synchronous_standby_names", "missing")
    try:
        lockdb.sql("CHECKPOINT")  # the checkpointer applies the setting
        yield
    finally:
        lockdb.cluster.configure("synchronous_standby_names", "")


@pytest.mark.parametrize("backend", VARIANTS)
def test_a_commit_that_no_standby_confirms_grants_nothing(lockdb, client, pool):
    for default in ("client_min_messages = error", "synchronous_commit = off"):
        lockdb.sql(f"ALTER DATABASE {lockdb.database} SET {default}")
    client.acquire("a").release()
    cancelled = set()

    def cancel_waits():
        assert not waiter.done()
        select = "(query_start, pg_cancel_backend(pid))::text"
        cancelled.update(lockdb.backends(select, "wait_event = 'SyncRep'"))
        return len(cancelled) >= 3

    with missing_standby(lockdb):
        waiter = pool.submit(client.acquire, "a")
        until(cancel_waits)
    waiter.result(PATIENCE).release()


@pytest.mark.parametrize("backend", ["psycopg", *in_full_tier("psycopg2")])
def test_sessions_that_wait_for_a_standby_do_not_pile_up(lockdb, client, pool):
    client.acquire("a").release()
    with missing_standby(lockdb):
        waiter = pool.submit(client.acquire, "a")
        (first,) = until(lambda: lockdb.backends(where="wait_event = 'SyncRep'"))
        until(lambda: first not in lockdb.backends())
        assert not waiter.done()
    waiter.result(PATIENCE).release()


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
            admin.execute(f"UPDATE {REQUESTS} SET state = 'over'")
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


def test_a_keepalive_finds_lost_grants_and_lost_releases(lockdb, connect):
    client = connect(ttl=9)
    with client.lock("kept"):
        forgotten = client.acquire("forgotten")
        client.acquire("released").release()
        lockdb.sql(f"DELETE FROM {REQUESTS} WHERE lock = 'forgotten'")
        undo = f"UPDATE {REQUESTS} SET state = 'held' WHERE lock = 'released'"
        assert lockdb.sql(undo + " RETURNING 1")
        assert forgotten.wait_lost(PATIENCE)
        with pytest.raises(holdfast.LockLost, match="no longer knows the grant"):
            forgotten.check()
        until(lambda: lockdb.is_free("released"))
        forgotten.release()


@pytest.mark.parametrize("fault", ["reordered", "vanished"])
def test_waiters_survive_a_changed_queue(lockdb, connect, other, pool, fault):
    client, waiters = connect(ttl=9), []
    with other.lock("a"):
        for count in (1, 2):
            waiters.append(pool.submit(client.acquire, "a"))
            lockdb.await_waiters("a", count)
        if fault == "vanished":
            lockdb.sql(f"DELETE FROM {REQUESTS} WHERE state = 'waiting'")
        else:
            first = f"SELECT min(place) FROM {REQUESTS} WHERE state = 'waiting'"
            lockdb.sql(f"UPDATE {REQUESTS} SET place = DEFAULT WHERE place = ({first})")
            waiters.reverse()
    for waiter in waiters:
        waiter.result(PATIENCE).release()


def test_a_holder_and_its_waiter_outlast_a_crash(lockdb, client, other, pool):
    with client.lock("a", once_for="monday") as grant:
        waiter = pool.submit(other.acquire, "a")
        lockdb.await_waiters("a", 1)
        lockdb.cluster.crash()
        lockdb.cluster.start()
        assert other.inspect("a").holder.token == grant.token and not waiter.done()
    waiter.result(PATIENCE).release()
    assert not other.run_once_for("a", "monday", pytest.fail)


@pytest.mark.parametrize("backend", ["psycopg", *in_full_tier("psycopg2")])
def test_the_client_follows_a_failover_that_loses_commits(lockdb, connect):
    with Forwarder(1) as second:
        hosts = f"127.0.0.1:{second.port},localhost:{lockdb.cluster.port}"
        address = f"postgres://postgres@{hosts}/{lockdb.database}"
        client = connect(engine=address, ttl=30)
        with client.lock("kept") as kept, Postgres(lockdb.cluster) as standby:
            second.upstream_port = standby.port
            with pytest.raises(holdfast.Unavailable, match="name the primary"):
                connect(engine=standby.url(lockdb.database)).acquire("a")
            forgotten = client.acquire("a")
            lockdb.cluster.crash()
            try:
                sql(standby.url(), "SELECT pg_promote()")
                assert forgotten.wait_lost(PATIENCE)
                forgotten.release()
                with client.lock("a") as successor:
                    assert successor.token_number > forgotten.token_number
                kept.check()
                kept.release()
                client.close()
            finally:
                lockdb.cluster.start()


@pytest.mark.full
@pytest.mark.parametrize("content", ["--no-owner", "--schema-only"])
def test_a_running_client_continues_after_a_restore(lockdb, client, content):
    assert client.run_once_for("a", "monday", print)
    dump = [program("pg_dump"), "-Fc", "-fdump", content, lockdb.direct]
    subprocess.run(dump, check=True)
    with client.lock("a") as last:
        pass
    restore = [program("pg_restore"), "-ec", "--if-exists", "-d", lockdb.direct, "dump"]
    subprocess.run(restore, check=True)
    has_rows = content != "--schema-only"
    assert client.run_once_for("a", "monday", print) != has_rows
    with client.lock("a") as grant:
        assert grant.token_number > last.token_number or not has_rows


@pytest.mark.parametrize("backend", in_full_tier("psycopg", "psycopg2"))
def test_a_full_pooler_costs_the_lock_and_says_so(lockdb, connect):
    with PgBouncer(lockdb.cluster, pool_size=1) as pooler:
        url = pooler.url(lockdb.database)
        with connect(engine=url, ttl=6) as client:
            with pytest.raises(holdfast.LockLost, match="did not answer"):
                with client.lock("a") as grant, psycopg.connect(url) as application:
                    application.execute("SELECT 1")
                    assert grant.wait_lost(PATIENCE)
            client.acquire("a").release()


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
