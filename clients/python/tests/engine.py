"""Inspects and controls the PostgreSQL engine, with the methods of `support.Server`."""

import json
import os
import secrets

import postgres
from support import cli, until

# The driver, and whether it connects through PgBouncer.
VARIANTS = ["psycopg", "psycopg2-pooled", "psycopg-pooled", "psycopg2"]
_REQUESTS = """SELECT json_build_object('sessionId', session, 'state', state)
    FROM holdfast.holdfast_request JOIN holdfast.holdfast_session ON id = session
    WHERE lock = %s AND state <> 'freed' AND ended IS NULL ORDER BY ticket"""


class Engine:
    """A new, empty database. Clients use `address`, and the test itself `direct`."""

    def __init__(self, cluster):
        self.cluster, self.database = cluster, f"locks_{secrets.token_hex(4)}"
        postgres.sql(cluster.url(), f"CREATE DATABASE {self.database}")
        self.direct = cluster.url(self.database)
        self.entrance = cluster  # or a pooler

    @property
    def address(self):
        return self.entrance.url(self.database)

    def drop(self):
        postgres.sql(self.cluster.url(), f"DROP DATABASE {self.database} (FORCE)")

    def sql(self, statement, *parameters):
        return postgres.sql(self.direct, statement, *parameters)

    def cli(self, *args, **options):
        env = {"HOLDFAST_ENGINE": self.direct, "PATH": os.environ["PATH"]}
        return cli(*args, env=env, **options)

    def backends(self, select="pid", where="true"):
        """Select something for each of the engine's sessions in the server."""
        return self.sql(
            f"""SELECT {select} FROM pg_stat_activity WHERE datname = current_database()
            AND starts_with(application_name, 'holdfast engine') AND {where}"""
        )

    def lock(self, name):
        lock = json.loads(self.cli("lock", "get", name, "-o", "json").stdout)
        holders = zip(lock.get("holders") or [], self._requests(name, "held"))
        lock["holders"] = [shown | row for shown, row in holders]
        return lock | {"queue": self._requests(name, "waiting")}

    def is_free(self, name):
        return not self.sql(_REQUESTS, name)

    def await_waiters(self, name, count):
        until(lambda: len(self._requests(name, "waiting")) == count)

    def sessions(self, label):
        query = """SELECT id FROM holdfast.holdfast_session
            WHERE label = %s AND ended IS NULL"""
        return self.sql(query, label)

    def revoke(self, name, now=False):
        query = """SELECT holdfast.holdfast_revoke(lock, number, 'ann', %s)
            FROM holdfast.holdfast_holders WHERE lock = %s ORDER BY number LIMIT 1"""
        assert self.sql(query, now, name)

    def expel(self, session_id):
        self.sql("SELECT holdfast.holdfast_end(%s)", session_id)

    def _requests(self, name, state):
        return [row for row in self.sql(_REQUESTS, name) if row["state"] == state]
