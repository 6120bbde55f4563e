"""Faults that are particular to this client. clients/conformance has the others."""

import signal

import psycopg
import pytest
from support import PATIENCE, finish, start_python, until

import holdfast
from holdfast.gates import PostgresGate

REQUESTS = "holdfast.holdfast_lock_request"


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
