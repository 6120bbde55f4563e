"""The errors of a gate's database that a wait outlasts, which all clients share."""

import asyncio
import contextlib
import functools
import json
import os
import secrets
import socketserver
import struct
import threading
import types

import asyncpg
import MySQLdb
import page
import psycopg
import psycopg2
import pymysql
import pytest
import sqlalchemy
from postgres import sql
from support import (
    OLDEST_LIBRARIES,
    PACKAGE,
    PATIENCE,
    REPOSITORY,
    finish,
    reserved_address,
    resource,
    start_python,
)

import holdfast
from holdfast._arming.attempt import Obstacle
from holdfast.gates import MySQLGate, PostgresGate
from holdfast.gates._pg.errors import is_outage

TABLE = REPOSITORY / "clients/conformance/testdata/gate-errors.json"
CASES = json.loads(TABLE.read_text())
ALLOWED = {
    "temporary": [Obstacle.UNREACHABLE],
    "read-only": [Obstacle.UNREACHABLE],
    "busy": [Obstacle.UNREACHABLE, Obstacle.DRAINING],
    "permanent": [None],
}


def obstacle_of(gate, grant):
    with pytest.raises(Exception) as caught:
        asyncio.run(gate.arm_async(grant))
    return gate._classify(caught.value).obstacle


@pytest.mark.parametrize("driver", [psycopg, psycopg2, asyncpg])
def test_statements_of_postgresql(driver, database, client, name):
    """Python failed at once on a standby, although it was about to be promoted."""
    sql(
        database,
        """CREATE SCHEMA holdfast;
        CREATE FUNCTION holdfast.holdfast_fence() RETURNS int RETURN 1;
        CREATE TABLE holdfast.holdfast_gate_mark (lock text);
        CREATE TABLE failure AS SELECT '' AS state, '' AS text;
        CREATE PROCEDURE holdfast.holdfast_arm(text, interval) LANGUAGE plpgsql AS
        'BEGIN RAISE USING ERRCODE = (SELECT state FROM failure),
            MESSAGE = (SELECT text FROM failure); END'""",
    )
    gate = PostgresGate(lambda: driver.connect(page.plain_url(database)))
    with client.lock(name) as grant:
        for case in CASES["postgresql"]:
            update = "UPDATE failure SET state = %s, text = %s"
            sql(database, update, case["sqlstate"], case["message"])
            assert obstacle_of(gate, grant) in ALLOWED[case["verdict"]], case


class Refusal(socketserver.StreamRequestHandler):
    """Refuses a login with the case whose index is the user's name."""

    def handle(self):
        (length,) = struct.unpack("!i", self.rfile.read(4))
        if length == 8:  # a request for encryption
            self.rfile.read(4)
            self.wfile.write(b"N")
            return
        words = self.rfile.read(length - 4)[4:].split(b"\0")
        case = CASES["postgresql"][int(words[words.index(b"user") + 1])]
        fields = f"SFATAL\0VFATAL\0C{case['sqlstate']}\0M{case['message']}\0\0".encode()
        self.wfile.write(b"E" + struct.pack("!i", len(fields) + 4) + fields)


@pytest.mark.parametrize("libraries", ["", OLDEST_LIBRARIES], ids=["newest", "oldest"])
def test_logins_to_postgresql(libraries, tmp_path):
    """Up to 3.1.18, psycopg drops the words by which an outage was recognized."""
    code = """
    import asyncio, json, os, asyncpg, psycopg, psycopg2
    from holdfast.gates._pg.errors import is_outage

    for connect in psycopg.connect, psycopg2.connect, asyncpg.connect:
        for url, is_temporary in json.loads(os.environ["CASES"]).items():
            try:
                asyncio.run(connect(url))
            except Exception as error:
                if is_outage(error) != is_temporary:
                    print(connect.__module__, url, repr(error))
    """
    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Refusal)
    with server, reserved_address() as stopped:
        place = f"127.0.0.1:{server.server_address[1]}/?sslmode=disable"
        cases = {
            f"postgresql://{index}@{place}": case["verdict"] != "permanent"
            for index, case in enumerate(CASES["postgresql"])
            if case["at"] == "login"
        }
        cases[f"postgresql://app@{stopped}"] = True
        cases[f"postgresql://app@/shop?host={tmp_path}"] = True
        cases[f"postgresql://app@{stopped}/?sslmode=sometimes"] = False
        cases[f"postgresql://app@{place.replace('disable', 'require')}"] = False
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        path = os.pathsep.join([str(libraries), str(PACKAGE / "src")])
        try:
            child = start_python(code, CASES=json.dumps(cases), PYTHONPATH=path)
            assert finish(child)[0] == ""
        finally:
            server.shutdown()


@contextlib.contextmanager
def mysql_database(driver):
    """Yield a function that connects to a new database, and a cursor of that."""
    url = sqlalchemy.make_url(resource("MYSQL"))
    login = {"host": url.host, "port": url.port, "user": url.username}
    database = f"test_{secrets.token_hex(4)}"
    with driver.connect(**login) as admin, admin.cursor() as cursor:
        cursor.execute(f"CREATE DATABASE {database}")
        cursor.execute(f"USE {database}")
        yield functools.partial(driver.connect, **login, database=database), cursor


@pytest.mark.parametrize("driver", [MySQLdb, pymysql])
def test_errors_of_mysql(driver, client, name):
    def signal(number, state, message):
        cursor.execute("DROP PROCEDURE IF EXISTS holdfast_arm")
        cursor.execute(
            "CREATE PROCEDURE holdfast_arm(name BLOB, token BLOB) MODIFIES SQL DATA "
            "SIGNAL SQLSTATE %s SET MYSQL_ERRNO = %s, MESSAGE_TEXT = %s",
            (state, number, message[:128]),
        )
        return obstacle_of(MySQLGate(connect), grant.token)

    with mysql_database(driver) as (connect, cursor), client.lock(name) as grant:
        for case in CASES["mysql"]:
            if case.get("from") == "driver":  # no server may send its number
                error = driver.OperationalError(case["number"], case["message"])
                obstacle = MySQLGate(connect)._classify(error).obstacle
            else:
                obstacle = signal(case["number"], case["sqlstate"], case["message"])
            assert obstacle in ALLOWED[case["verdict"]], case
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("holdfast.gates._mysql.procedures._ARM_SECONDS", 0)
            assert signal(1205, "55P03", "55P03: an older write") is Obstacle.DRAINING


def test_a_read_only_database_is_waited_for(plain, client, name, caplog):
    def connect():
        is_read_only = "cannot be armed" not in caplog.text
        options = f"-c default_transaction_read_only={is_read_only}"
        return psycopg.connect(plain, options=options)

    gate = PostgresGate(connect)
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        client.acquire(name, arm=[gate])
    client.acquire(name, wait=PATIENCE, arm=[gate]).release()
    assert "read-only transaction" in caplog.text


@pytest.mark.parametrize("wrap", [False, True])
def test_an_election_outlasts_a_read_only_mysql_but_no_mistake(wrap, client, name):
    """Both errors are `Invalid`, so the first ended the election too."""

    def connect_next():
        cursor.execute("DROP PROCEDURE IF EXISTS holdfast_arm")
        cursor.execute(
            "CREATE PROCEDURE holdfast_arm(name BLOB, token BLOB) MODIFIES SQL DATA "
            "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = %s, MESSAGE_TEXT = %s",
            failures.pop(0),
        )
        return connect()

    failures = [(1290, "running with the --read-only option"), (1142, "no right")]
    with mysql_database(pymysql) as (connect, cursor):
        gate = MySQLGate(connect_next)
        arm = [types.SimpleNamespace(arm=gate.arm) if wrap else gate]
        with pytest.raises(holdfast.Invalid, match="no right"):
            client.lead(name, lambda grant: None, arm=arm)


def test_a_missing_key_of_asyncpg_is_no_outage(tmp_path):
    """It has the same type and text as the error for a stopped server's socket."""
    missing = tmp_path / "missing"
    with reserved_address() as stopped, pytest.raises(FileNotFoundError) as caught:
        settings = f"sslmode=require&sslcert={missing}&sslkey={missing}"
        asyncio.run(asyncpg.connect(f"postgresql://app@{stopped}/?{settings}"))
    assert not is_outage(caught.value)
