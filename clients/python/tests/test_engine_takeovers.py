"""Python, Go and the command line take locks from each other's paused holders.

For each line of input, a contender takes its lock, arms the gate, and writes until a
write fails. It then prints a line. HOLDFAST_TEST_TAKEOVERS sets the length of the test.
"""

import collections
import contextlib
import itertools
import os
import random
import select
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from postgres import program
from support import PACKAGE, PATIENCE, cli, executable, until

LOCKS = 8
PYTHON = """
import contextlib, os, sys, time
import holdfast, holdfast.gates, psycopg

driver, address = sys.argv[1:]
drivers, lock = holdfast._engine.drivers, os.environ["LOCK"]
drivers._DRIVERS = {driver: drivers._DRIVERS[driver]}
client = holdfast.Client(engine=address, ttl=2)
connect = lambda: psycopg.connect(os.environ["DATABASE_URL"])
gate = holdfast.gates.PostgresGate(connect)
for _ in sys.stdin:
    with contextlib.suppress(holdfast.HoldfastError, psycopg.Error):
        with client.lock(lock, arm=[gate]) as grant, connect() as connection:
            row = lock, grant.token_number, driver
            while True:
                with gate.fenced(connection, grant.token):  # ignores the lease
                    connection.execute("INSERT INTO ledger VALUES (%s, %s, %s)", row)
                time.sleep(0.05)
    print(flush=True)
"""
RUN = """while read _; do
    "$0" run "$LOCK" --ttl 2s --fence DATABASE_URL -- sh -c "$1" "$2" >&2 </dev/null
    echo
done"""
WRITE = r"""printf '%s \\watch 0.05\n' \
    "INSERT INTO ledger VALUES ('$LOCK', ${HOLDFAST_TOKEN%%@*}, 'cli')" |
    "$0" -Xq -v ON_ERROR_STOP=1 "$DATABASE_URL" >/dev/null"""
WRITES = """SELECT json_build_array(number, writer) FROM ledger WHERE lock = %s
    ORDER BY pg_xact_commit_timestamp(xmin)"""


class Lock:
    """The contenders for one lock."""

    def __init__(self, name, url, commands, cleanup):
        self.name, self.url, self.processes, self.connection = name, url, {}, None
        self.active = set()
        cleanup.callback(lambda: self.connection and self.connection.close())
        for writer, command in commands.items():
            self.processes[writer] = process = subprocess.Popen(
                command,
                env={**os.environ, "LOCK": name, "DATABASE_URL": url},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
            cleanup.enter_context(process)
            cleanup.callback(self.signal, writer, signal.SIGKILL)

    def signal(self, writer, number):
        os.killpg(self.processes[writer].pid, number)

    def has_stopped(self, writer, timeout):
        output = self.processes[writer].stdout
        if writer in self.active and select.select([output], [], [], timeout)[0]:
            assert output.readline(), f"{writer} has exited"
            self.active.remove(writer)
        return writer not in self.active

    def newest_writer(self):
        query = "SELECT writer FROM ledger WHERE lock = %s ORDER BY number DESC LIMIT 1"
        with contextlib.suppress(psycopg.OperationalError):
            if self.connection is None or self.connection.closed:
                self.connection = psycopg.connect(self.url, autocommit=True)
            row = self.connection.execute(query, [self.name]).fetchone()
            return row[0] if row else "nobody"

    def give_to(self, writer):
        deadline = time.monotonic() + PATIENCE
        while until(self.newest_writer) != writer:
            assert time.monotonic() < deadline, f"{writer} never got {self.name}"
            if writer not in self.active:  # a fault may have ended its attempt
                self.active.add(writer)
                self.processes[writer].stdin.write(b"\n")
            self.has_stopped(writer, 0.1)

    def take_over(self, count):
        self.give_to(holder := "go")
        for _ in range(count):
            successor = random.choice([w for w in self.processes if w != holder])
            self.signal(holder, signal.SIGSTOP)
            self.give_to(successor)
            self.signal(holder, signal.SIGCONT)
            assert self.has_stopped(holder, PATIENCE), f"{holder} goes on writing"
            holder = successor


@pytest.mark.parametrize("backend", ["psycopg"])
@pytest.mark.parametrize(
    "takeovers, released",
    [(24, False), pytest.param(500, True, marks=pytest.mark.full)],
)
def test_tokens_rise_and_no_write_is_late(
    lockdb, pooler, monkeypatch, tmp_path, takeovers, released
):
    takeovers = int(os.getenv("HOLDFAST_TEST_TAKEOVERS", takeovers))
    build = ["go", "build", "-o", tmp_path / "goholder", "./tests/goholder"]
    subprocess.run(build, cwd=PACKAGE, check=True)
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    cli("gate", "sql", "install", "--dsn", lockdb.direct)
    lockdb.sql("CREATE TABLE ledger (lock text, number bigint, writer text)")
    lockdb.sql("CREATE INDEX ON ledger (lock, number)")
    python = [sys.executable, "-c", PYTHON]
    commands = {
        "psycopg": [*python, "psycopg", lockdb.direct],
        "psycopg2": [*python, "psycopg2", pooler.url(lockdb.database)],
        "go": [tmp_path / "goholder"],
        "cli": ["sh", "-c", RUN, executable(released), WRITE, program("psql")],
    }
    with ThreadPoolExecutor(LOCKS) as pool, contextlib.ExitStack() as cleanup:
        locks = [Lock(f"l{i}", lockdb.direct, commands, cleanup) for i in range(LOCKS)]
        runs = [pool.submit(lock.take_over, takeovers // LOCKS + 1) for lock in locks]
        counts = inject_faults(lockdb, runs)
        for run in runs:
            run.result()
    for lock in locks:
        terms = [term for term, _ in itertools.groupby(lockdb.sql(WRITES, lock.name))]
        for (earlier, holder), (later, successor) in itertools.pairwise(terms):
            assert earlier < later, f"{successor} wrote late under {lock.name}"
            counts[f"to {successor}"] += holder != successor
    print(dict(counts))
    assert sum(counts[f"to {writer}"] for writer in commands) >= takeovers
    assert counts["restarts"] and counts["killed connections"]


def inject_faults(lockdb, runs):
    kill = """SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE random() < 0.1 AND datname = current_database()
        AND pid <> pg_backend_pid()"""
    counts = collections.Counter()
    for second in itertools.count():
        if all(run.done() for run in runs):
            return counts
        time.sleep(1)
        counts["killed connections"] += len(lockdb.sql(kill))
        if second % 20 == 2:
            lockdb.cluster.crash()
            lockdb.cluster.start()
            counts["restarts"] += 1
