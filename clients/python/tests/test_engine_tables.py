"""The cases that all clients of the PostgreSQL engine share."""

import contextlib
import json
import os
import socket

import pytest
from postgres import Postgres, sql
from support import REPOSITORY, until

import holdfast
from holdfast._config import postgres as addresses
from holdfast._engine import errors
from holdfast._engine.drivers import Failure
from holdfast._rpc.replies import Misconfigured, Retry
from holdfast._session import request

LIBPQ = 'connection to server at "db" (10.0.0.1), port 5432 failed: FATAL:  '


def cases(table, *naming):
    path = REPOSITORY / f"clients/conformance/testdata/postgresql-{table}.json"
    return [
        pytest.param(
            case | case.get("differs", {}).get("python", {}),
            id=" ".join(str(case[field]) for field in naming),
        )
        for case in json.loads(path.read_text())["cases"]
    ]


def verdict_of(error):
    if isinstance(error, errors.Missing):
        return "missing"
    if isinstance(error, errors.ReadOnly):
        return "read-only"
    if isinstance(error, Misconfigured):
        return "denied" if error.denied else "permanent"
    kinds = {Retry: "temporary", holdfast.Denied: "denied"}
    return (kinds | {holdfast.Invalid: "permanent"})[type(error)]


@pytest.mark.parametrize("case", cases("errors", "at", "message"))
def test_errors(case):
    sqlstate, constraint = case.get("sqlstate", ""), case.get("constraint", "")
    failure = Failure(case["message"], sqlstate, constraint)
    match case["at"]:
        case "connect":
            error = errors.of_login("db", failure)
        case "login":
            error = errors.of_login("db", Failure(LIBPQ + case["message"]))
        case "statement":
            error = errors.of_statement("db", failure, is_read_only=True)
    assert verdict_of(error) == case["verdict"]
    if "advice" in case:
        assert (errors.SET_UP in str(error)) == (case["advice"] == "set-up")


@pytest.mark.parametrize(
    "with_tls, without, verdict",
    [
        ("no more connections allowed (max_client_conn)", "SSL required", "temporary"),
        ("no pg_hba.conf entry", "too many connections for role", "temporary"),
        ("password authentication failed", "no pg_hba.conf entry", "denied"),
    ],
)
def test_the_two_attempts_of_sslmode_prefer(with_tls, without, verdict):
    failure = Failure(f"{LIBPQ}{with_tls}\n{LIBPQ}{without}\n")
    assert verdict_of(errors.of_login("db", failure)) == verdict


@pytest.mark.parametrize("case", cases("addresses", "name"))
def test_addresses(case, monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    if "refused" in case:
        with pytest.raises(holdfast.Invalid) as caught:
            holdfast.Client(engine=case["address"])
        text = str(caught.value)
        assert "hunter2" not in text
        assert ("not a PostgreSQL" in text) == (case["refused"] == "not-postgresql")
        assert ("malformed" in text) == (case["refused"] == "malformed")
        return
    address = addresses.parse(case["address"])
    hosts, ports = address.get("host").split(","), address.get("port").split(",")
    pairs = zip(hosts, ports * len(hosts) if len(ports) == 1 else ports, strict=True)
    assert [f"{host}:{port or 5432}" for host, port in pairs] == case["hosts"]
    assert address.get("dbname") == case["database"]
    assert address.get("user") == case["user"]
    assert address.get("password") == case.get("password", "")
    assert (address.get("sslmode") or "prefer") == case.get("sslmode", "prefer")
    assert address.origin == case.get("origin", "")
    assert address.server_settings == case.get("settings", {})


@pytest.fixture(scope="module")
def ports():
    """A server of each kind. Only on the primary is the lock "held" held."""
    with contextlib.ExitStack() as cleanup:
        primary = cleanup.enter_context(Postgres())
        sql(primary.url(), "CREATE ROLE writer LOGIN SUPERUSER")
        sql(primary.url(), 'CREATE ROLE "read-only" LOGIN SUPERUSER')
        sql(primary.url(), 'ALTER ROLE "read-only" SET default_transaction_read_only=1')
        sql(primary.url(), holdfast.engine_install_sql())
        standby = cleanup.enter_context(Postgres(primary))
        frozen = cleanup.enter_context(Postgres(primary))
        frozen.promote()
        frozen.configure("default_transaction_read_only", "on")
        retired = cleanup.enter_context(Postgres(primary))
        retired.promote()
        sql(retired.url(), "ALTER ROLE writer SET default_transaction_read_only=1")
        down = cleanup.enter_context(socket.socket())
        down.bind(("127.0.0.1", 0))
        holder = cleanup.enter_context(holdfast.Client(engine=primary.url(), ttl=3600))
        cleanup.enter_context(holder.lock("held"))
        servers = {"primary": primary, "standby": standby, "frozen": frozen}
        found = {kind: server.port for kind, server in servers.items()}
        yield found | {"retired": retired.port, "down": down.getsockname()[1]}


@pytest.mark.parametrize("case", cases("read-only", "hosts", "role"))
def test_read_only_hosts_and_roles(case, ports, connect, name, monkeypatch, caplog):
    monkeypatch.setattr(request, "_PROMOTION_SECONDS", 0.2)
    monkeypatch.setattr("holdfast._engine.pool._QUIET_SECONDS", 0)
    hosts = ",".join(f"127.0.0.1:{ports[kind]}" for kind in case["hosts"])
    client = connect(engine=f"postgres://{case['role']}@{hosts}/postgres")
    if case["read"] == "works":
        assert bool(client.inspect("held").holder) == ("primary" in case["hosts"])
    elif "down" not in case["hosts"]:  # which a read tries for ten seconds
        with pytest.raises(holdfast.Unavailable, match="standby"):
            client.inspect("held")
    if case["lock"] == "works":
        return client.acquire(name, wait=3600).release()
    wait, cause, warning = {
        "read-only": (3600, "default_transaction_read_only", ""),
        "standby": (3600, "it is a standby", "up to a minute"),
        "temporary": (2, "refused", "trying again"),
    }[case["lock"]]
    with pytest.raises(holdfast.Unavailable, match=cause):
        client.acquire(name, wait=wait)
    until(lambda: warning in caplog.text)
