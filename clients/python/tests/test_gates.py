"""What all gates share. Go tests compare their verdicts and records with Go's."""

import contextlib
import secrets
import sqlite3
import urllib.error
import urllib.request
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import boto3
import psycopg
import pytest
import redis
from botocore.awsrequest import AWSResponse
from botocore.config import Config
from support import PACKAGE, REPOSITORY, cli, resource

import holdfast
from holdfast import gates


class Site(NamedTuple):
    gate: Any
    write: Any  # (grant, text)
    read: Any
    kind: str
    flag: str
    place: str


def file_site(request, name):
    gate = gates.FileGate("a.txt")
    return Site(gate, gate.write, Path("a.txt").read_text, "file", "--path", "a.txt")


def sqlite_site(request, name):
    def query(sql):
        with contextlib.closing(sqlite3.connect("a?.db")) as db:
            return db.execute(sql).fetchone()

    def write(grant, text):
        gate.write(grant, "DELETE FROM t", ("INSERT INTO t VALUES (?)", [text]))

    query("CREATE TABLE t (note)")
    gate = gates.SQLiteGate("a?.db", name)
    place = ("sqlite", "--path", "a?.db")
    return Site(gate, write, lambda: query("SELECT * FROM t")[0], *place)


def redis_site(request, name):
    def write(grant, text):
        gate.write(grant, ["SET", name, text])

    client = redis.Redis.from_url(resource("REDIS"), decode_responses=True)
    gate = gates.RedisGate(client, name)
    place = ("redis", "--dsn", resource("REDIS"))
    return Site(gate, write, lambda: client.get(name), *place)


def s3_site(request, name):
    key = secrets.token_hex(4)
    gate = gates.S3Gate(boto3.client("s3", endpoint_url=resource("S3")), "shop", key)
    place = ("s3", "--endpoint", f"{resource('S3')}/shop/{key}")
    return Site(gate, gate.write, lambda: gate.read().decode(), *place)


def postgres_site(request, name):
    def write(grant, text):
        with gate.transaction(grant) as cursor:
            cursor.execute("UPDATE invoice SET note = %s", [text])

    def read():
        with psycopg.connect(dsn) as connection:
            return connection.execute("SELECT note FROM invoice").fetchone()[0]

    dsn = request.getfixturevalue("database")
    cli("gate", "sql", "install", "--dsn", dsn, "--table", "invoice", "--lock", name)
    gate = gates.PostgresGate(lambda: psycopg.connect(dsn), idle=600)
    return Site(gate, write, read, "postgres", "--dsn", dsn)


def http_site(request, name):
    url, bodies = request.getfixturevalue("http_gate")(name)
    return Site(
        gates.HttpGate(url),
        lambda grant, text: post(url, getattr(grant, "token", grant), text),
        lambda: bodies[-1].decode(),
        *("http", "--endpoint", url),
    )


def post(url, token, text):
    request = urllib.request.Request(url, text.encode(), {"Fencing-Token": token})
    try:
        urllib.request.urlopen(request).close()
    except urllib.error.HTTPError as response:
        with response:
            gates.HttpGate.check(response)
        raise


def open_site(make, request, name):
    site = make(request, name)
    cli("gate", "init", "--kind", site.kind, site.flag, site.place, "--lock", name)
    return site


@pytest.mark.parametrize(
    "make", [file_site, sqlite_site, redis_site, s3_site, postgres_site, http_site]
)
def test_python_and_go_fence_each_other(make, request, client, other, server, name):
    site = open_site(make, request, name)

    # Like a paused process, this holder does not learn that it has lost the lock.
    paused = client.acquire(name, arm=[site.gate])
    site.write(paused, "first")
    server.revoke(name, now=True)
    arm = f"--arm={site.kind}={site.place}"
    go_token = cli("run", name, arm, "--", "printenv", "HOLDFAST_TOKEN").stdout.strip()
    for attempt in (lambda: site.write(paused, "late"), lambda: site.gate.arm(paused)):
        with pytest.raises(holdfast.Refused) as caught:
            attempt()
        assert caught.value.kind == "stale"
    assert site.read() == "first"
    paused.release()

    go_gate = ("gate", "arm", "--kind", site.kind, site.flag, site.place)
    cli(*go_gate, "--token", go_token)
    with other.lock(name, arm=[site.gate]) as successor:
        refusal = cli(*go_gate, "--token", go_token, check=False)
        assert refusal.returncode == 1 and "stale" in refusal.stderr
        site.write(successor.token, "second")
    assert site.read() == "second"
    with pytest.raises(holdfast.LockLost):
        site.gate.arm(successor)


@pytest.mark.parametrize("make", [sqlite_site, redis_site, postgres_site, http_site])
def test_a_write_does_not_arm(make, request, client, name):
    """A holder could read, let an older one's write land, and overwrite it."""
    site = open_site(make, request, name)
    with client.lock(name, arm=[site.gate]) as grant:
        site.write(grant, "armed")
    with client.lock(name) as grant:
        for _ in range(2):
            with pytest.raises(holdfast.Refused, match="read only after") as caught:
                site.write(grant, "unarmed")
            assert caught.value.kind == "unarmed"
        assert site.read() == "armed"
        site.gate.arm(grant)
        site.write(grant, "armed later")
    assert site.read() == "armed later"


def test_sqlite_by_path_refuses_foreign_keys(request, client, name):
    """The gate's connection ignored them, and left orphans."""
    site = open_site(sqlite_site, request, name)
    with client.lock(name, arm=[site.gate]) as grant:
        site.write(grant, "kept")
        with contextlib.closing(sqlite3.connect("a?.db")) as db:
            db.execute("CREATE TABLE child (parent REFERENCES t)")
        with pytest.raises(holdfast.Invalid, match="'child' has a foreign key"):
            site.write(grant, "lost")
    assert site.read() == "kept"


@pytest.mark.parametrize("make", [file_site, sqlite_site, redis_site, s3_site])
def test_a_missing_gate_says_how_to_create_it(make, request, client, name):
    with pytest.raises(holdfast.Refused, match="holdfast gate init"):
        client.acquire(name, arm=[make(request, name).gate])


@pytest.mark.parametrize(
    "sql", ["COMMIT", "PRAGMA synchronous = OFF", "UPDATE holdfast_gate SET active=''"]
)
def test_sqlite_statements_cannot_escape(request, client, name, sql):
    site = open_site(sqlite_site, request, name)
    with client.lock(name, arm=[site.gate]) as grant:
        site.write(grant, "kept")
        with pytest.raises(holdfast.Invalid, match="not allowed"):
            site.gate.write(grant, "UPDATE t SET note = 'lost'", sql)
    assert site.read() == "kept"


def test_sqlite_behaves_as_the_applications_connection(request, client, name):
    """The gate's own connection lacked the settings that the schema relied on."""

    def connect():
        db = sqlite3.connect("a?.db")
        db.execute("PRAGMA foreign_keys = ON")
        db.create_function("shout", 1, str.upper, deterministic=True)
        db.row_factory = lambda cursor, row: {"first": row[0]}
        return db

    open_site(sqlite_site, request, name)
    with contextlib.closing(connect()) as db:
        db.executescript(
            """CREATE TABLE parent (id INTEGER PRIMARY KEY, name);
            CREATE INDEX loud ON parent (shout(name));
            CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE);
            CREATE VIRTUAL TABLE search USING fts5(words)"""
        )
    gate = gates.SQLiteGate(connect, name)
    with client.lock(name, arm=[gate]) as grant:
        parent, children, _ = gate.write(
            grant,
            "INSERT INTO parent VALUES (7, 'ann') RETURNING shout(name)",
            "INSERT INTO child VALUES (7), (7)",
            "INSERT INTO search VALUES ('ann')",
        )
        assert (parent.rows, parent.lastrowid) == ([{"first": "ANN"}], 7)
        assert children.rowcount == 2
        with pytest.raises(sqlite3.IntegrityError):
            gate.write(grant, "INSERT INTO child VALUES (8)")
        results = gate.write(grant, "DELETE FROM parent", "SELECT * FROM child")
        assert results[1].rows == []

        with contextlib.closing(connect()) as busy:
            busy.execute("INSERT INTO t VALUES ('uncommitted')")
            with pytest.raises(holdfast.Invalid, match="in a transaction"):
                gates.SQLiteGate(lambda: busy, name).arm(grant)
            assert busy.in_transaction


def test_redis_returns_the_replies(request, client, name):
    gate, key = open_site(redis_site, request, name).gate, name + " list"
    with client.lock(name, arm=[gate]) as grant:
        replies = gate.write(
            grant,
            ["GET", name],
            ["SET", name, 40],
            ["INCRBY", name, 2],
            ["RPUSH", key, "text", b"\xff"],
            ["LRANGE", key, 0, -1],
        )
    assert replies == [None, "OK", 42, 2, ["text", b"\xff"]]


def test_redis_refuses_what_it_cannot_guard(request, client, name):
    site = open_site(redis_site, request, name)
    record = "holdfast:gate:{%s}" % name.replace("%", "%25")
    with client.lock(name, arm=[site.gate]) as grant:
        for command in (["FLUSHDB"], ["DEL", record], "SET a b"):
            with pytest.raises(holdfast.Invalid):
                site.gate.write(grant, command)
        with pytest.raises(holdfast.OutcomeUnknown, match="1 commands took effect"):
            site.gate.write(grant, ["SET", name, "text"], ["INCR", name])
    assert site.read() == "text"


def test_redis_refuses_a_long_command_before_it_writes(request, client, name):
    """The script failed to unpack the command after the earlier ones had run."""
    gate, key = open_site(redis_site, request, name).gate, name + " list"
    reader = redis.Redis.from_url(resource("REDIS"))
    with contextlib.closing(reader), client.lock(name, arm=[gate]) as grant:
        gate.write(grant, ["RPUSH", key, *range(7997)])
        for count in (7998, 9000):
            with pytest.raises(holdfast.Invalid, match="nothing was written"):
                gate.write(grant, ["DEL", key], ["RPUSH", key, *range(count)])
            assert reader.llen(key) == 7997


def test_redis_py_before_5_3(request: Any, client: holdfast.Client, name: str) -> None:
    class OldPool(redis.ConnectionPool):
        def get_connection(self, command_name: str) -> Any:
            return super().get_connection()

    site = open_site(redis_site, request, name)
    old = redis.Redis(connection_pool=OldPool.from_url(resource("REDIS")))
    with client.lock(name, arm=[site.gate]) as grant:
        gates.RedisGate(old, name).write(grant, ["SET", name, "text"])
    assert site.read() == "text"


def test_boto3_without_if_match(
    request: Any, client: holdfast.Client, name: str
) -> None:
    def note(request: Any, **_: object) -> None:
        conditions.append(request.headers.get("If-Match"))

    site = open_site(s3_site, request, name)
    key = site.place.rpartition("/")[2]
    old = boto3.Session().client("s3", endpoint_url=resource("S3"))
    put = old.meta.service_model.operation_model("PutObject")
    put.input_shape.members.pop("IfMatch", None)
    conditions: list[bytes | None] = []
    old.meta.events.register("before-send.s3.PutObject", note)
    with client.lock(name, arm=[site.gate]) as grant:
        etag = old.head_object(Bucket="shop", Key=key)["ETag"]
        gates.S3Gate(old, "shop", key).write(grant, "text")
    assert conditions == [etag.encode()]
    assert site.read() == "text"


def test_s3_refusal_beneath_many_writes(request, client, name):
    """A plain 412 was an unknown outcome once the successor had written 15 times."""

    def take_over(**_):
        with client.lock(name, arm=[site.gate]) as successor:
            for _ in range(17):
                site.gate.write(successor, "successor")

    site = open_site(s3_site, request, name)
    with client.lock(name, arm=[site.gate]) as grant:
        token = str(grant.token)
    paused = boto3.client("s3", endpoint_url=resource("S3"))
    paused.meta.events.register("before-send.s3.PutObject", take_over)
    gate = gates.S3Gate(paused, "shop", site.place.rpartition("/")[2])
    with pytest.raises(holdfast.Refused) as refused:
        gate.write(token, "late")
    assert refused.value.kind == "stale"
    assert site.read() == "successor"


@pytest.mark.parametrize("sends", [1, 2], ids=["by the gate", "by boto3"])
@pytest.mark.parametrize("status", [403, 412])
def test_s3_put_sent_twice(request, client, name, monkeypatch, sends, status):
    """A denied repeat was reported as a failure while the first put was in flight."""

    def respond(request, **_):
        puts.append(request)
        if len(puts) == 2 and status == 412:
            for _ in range(17):  # the object no longer shows whether the first landed
                site.gate.write(grant, "later")
        code = 503 if len(puts) == 1 else status
        body = SimpleNamespace(stream=lambda: [b""])
        return AWSResponse(request.url, code, {}, body)

    site, puts = open_site(s3_site, request, name), []
    config = Config(retries={"total_max_attempts": sends})
    faulty = boto3.client("s3", endpoint_url=resource("S3"), config=config)
    faulty.meta.events.register("before-send.s3.PutObject", respond)
    gate = gates.S3Gate(faulty, "shop", site.place.rpartition("/")[2])
    monkeypatch.setattr("holdfast.gates._s3._ATTEMPTS", 3)
    with client.lock(name, arm=[site.gate]) as grant:
        with pytest.raises(holdfast.OutcomeUnknown):
            gate.write(grant, "twice")


def test_the_redis_script_is_that_of_the_go_gate():
    ours = PACKAGE / "src/holdfast/gates/step.lua"
    assert ours.read_text() == (REPOSITORY / "gate/redisgate/step.lua").read_text()


def test_an_http_gate_that_requires_signatures(http_gate, client, server, name):
    keys = f"http://{server.address}"
    url, bodies = http_gate(name, "--sequencer-keys", keys, "--audience", "shop")
    with pytest.raises(holdfast.Refused, match="untrusted"):
        client.acquire(name, arm=[gates.HttpGate(url)])
    with pytest.raises(holdfast.Unavailable, match="is a gate served there"):
        client.acquire(name, arm=[gates.HttpGate(keys)])
    with client.lock(name, arm=[gates.HttpGate(url, audience="shop")]) as grant:
        post(url, grant.sign("shop"), "signed")
    assert bodies == [b"signed"]
