"""Arguments, variables, addresses, TLS and tokens."""

import os
import secrets
import shutil
import socket
import ssl
from pathlib import Path

import pytest
from support import Server, cli, until

import holdfast

ENCODINGS = ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"]


@pytest.mark.parametrize(
    "text, parsed",
    [
        ('\ufeff "a:1, b:2"\r\n', "a:1,b:2"),
        ("[a:1; b:2 c:3,]", "a:1,b:2,c:3"),
        ("['a:1', 'b:2']", "a:1,b:2"),
        ("HTTP://a:1/,tcp://[::1]:2", "a:1,[::1]:2"),
        ("[::1]:7433", "[::1]:7433"),
        ("a, [::1]", "a:7433,[::1]:7433"),
        ("[::1]", "[::1]:7433"),
        (" \r", "127.0.0.1:7433"),
    ],
)
def test_address_spellings(monkeypatch, text, parsed):
    monkeypatch.setenv("HOLDFAST_SERVER", text)
    assert repr(holdfast.Client()) == f"<holdfast.Client of {parsed}>"  # no I/O


@pytest.mark.parametrize(
    "options, message",
    [
        ({"servers": "7433"}, "no host"),
        ({"servers": "https://localhost"}, "no port"),
        ({"servers": ":7433"}, "no host"),
        ({"servers": "a..b:1"}, "invalid host"),
        ({"servers": "a:70000"}, "1 to 65535"),
        ({"servers": "redis://a:1"}, "unknown scheme"),
        ({"servers": "http://a:1/v1"}, "a path"),
        ({"servers": "http://ann:secret@a:1"}, "has credentials"),
        ({"servers": "http://a:1,https://b:1"}, "mixes"),
        ({"servers": ["a:1", "a:1"]}, "twice"),
        ({"servers": ""}, "0 addresses"),
        ({"servers": ("a", 1)}, "host:port"),
        ({"servers": "http://a:1", "ssl": ssl.create_default_context()}, "http URL"),
        ({"servers": "a:1", "auth_token_file": "t"}, "unencrypted"),
        ({"auth_token_file": "missing"}, "No such file"),
        ({"auth_token_file": "$UNSET_NAME/t"}, "not set"),
        ({"ssl": True}, "SSLContext"),
        ({"ttl": 0.5}, "from 1 to 86400"),
        ({"ttl": "15s"}, "timedelta"),
        ({"label": "a\nb"}, "control"),
        ({"max_waits": 0}, "max_waits"),
    ],
)
def test_invalid_settings(options, message):
    with pytest.raises(holdfast.Invalid, match=message):
        holdfast.Client(**options)


@pytest.mark.parametrize(
    "token", ["s3cr3t", "ann:s3cr3t", "/s3cr3t/x+y=", "x/s3cr3t", "x$s3cr3t", "~s3cr3t"]
)
@pytest.mark.parametrize(
    "variable", ["", "HOLDFAST_AUTH_TOKEN_FILE", "HOLDFAST_OPERATOR_TOKEN_FILE"]
)
def test_token_in_place_of_its_path_is_never_shown(monkeypatch, variable, token):
    if variable:
        monkeypatch.setenv(variable, token)
    with pytest.raises(holdfast.Invalid, match="not the secret itself") as caught:
        holdfast.Client(auth_token_file=None if variable else token)
    assert "s3cr3t" not in f"{caught.value} {caught.value.__cause__}"


def test_mistyped_token_path_is_shown(monkeypatch, tmp_path):
    with pytest.raises(holdfast.Invalid, match="mistyped"):
        holdfast.Client(auth_token_file=tmp_path / "mistyped" / "token")
    monkeypatch.chdir(tmp_path)
    Path("empty").touch()
    with pytest.raises(holdfast.Invalid, match=r"empty\) contains no token"):
        holdfast.Client(auth_token_file="empty")


@pytest.mark.parametrize(
    "options, message",
    [
        ({"name": ""}, "0 bytes"),
        ({"name": 7}, "want str"),
        ({"name": "é" * 257}, "514 bytes"),
        ({"name": "a\n"}, "control character"),
        ({"name": "a\u200b"}, "invisible"),
        ({"name": "e\u0301"}, "normal form"),
        ({"name": "\ud800"}, "Unicode"),
        ({"wait": -1}, "wait"),
        ({"wait": False}, "wait"),
        ({"wait": float("nan")}, "wait"),
        ({"limit": 0}, "limit"),
        ({"shared": "no"}, "True or False"),
        ({"shared": True, "limit": 2}, "exclude"),
        ({"value": 7}, "bytes"),
        ({"value": bytes(4097)}, "4096"),
        ({"once_per": 0}, "once_per"),
        ({"once_for": ""}, "once_for has 0 bytes"),
        ({"once_for": "é" * 65}, "once_for has 130 bytes"),
        ({"once_for": 20270101}, "want str"),
        ({"once_for": "monday\n"}, "once_for .* control character"),
        ({"once_for": "monday", "shared": True}, "once_for excludes"),
        ({"remember": 60}, "requires once_for"),
        ({"once_for": "monday", "remember": 0.5}, "remember"),
        ({"retry_failed": True}, "requires once_per"),
        ({"arm": object()}, "list of gates"),
        ({"arm": [None]}, "not a gate"),
    ],
)
def test_invalid_arguments(client, options, message):
    with pytest.raises(holdfast.Invalid, match=message):
        client.lock(**{"name": "a", **options})


def test_a_lock_outside_a_with_statement_is_not_true(client):
    with pytest.raises(holdfast.Invalid, match="with statement"):
        bool(client.lock("a"))


def test_dead_and_silent_addresses_are_passed_over(connect, server, name):
    with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as silent:
        dead.bind(("127.0.0.1", 0))
        bad = [f"127.0.0.1:{s.getsockname()[1]}" for s in (dead, silent)]
        with connect([*bad, server.address]).lock(name):
            assert not server.is_free(name)

        def failure():
            with pytest.raises(holdfast.Unavailable, match=bad[0]) as caught:
                connect(bad[0]).acquire(name, wait=0.1)
            return str(caught.value)

        until(lambda: "Connection refused" in failure())  # a stall hides the cause


@pytest.fixture
def tls_files(tls, monkeypatch):
    """Use private copies of the TLS files."""
    monkeypatch.setenv("HOLDFAST_SERVER", tls["HOLDFAST_SERVER"])
    variables = ("HOLDFAST_CA", "HOLDFAST_CERT", "HOLDFAST_KEY")
    for variable in variables:
        monkeypatch.setenv(variable, shutil.copy(tls[variable], variable))
    return variables


def install(tls, source, *variables):
    for variable in variables:
        shutil.copy(tls[variable].replace("/good/", f"/{source}/"), variable)


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_mutual_tls_with_files_from_windows(connect, tls_files, name, encoding):
    for path in map(Path, tls_files):
        path.write_bytes(path.read_text().replace("\n", "\r\n").encode(encoding))
    connect().acquire(name).release()


@pytest.mark.parametrize(
    "first, second",
    [("utf-16-le", "utf-8"), ("utf-8", "utf-16-le"), ("utf-16-le", "utf-16-be")],
)
def test_a_bundle_in_two_encodings_is_refused(connect, tls_files, first, second):
    path = Path(os.environ["HOLDFAST_CA"])
    text = "\ufeff" + path.read_text()
    path.write_bytes(text.encode(first) + text.encode(second))
    with pytest.raises(holdfast.Invalid, match="mixes encodings: save it as UTF-8"):
        connect()


def test_a_comment_may_have_another_encoding(connect, tls_files, name):
    path = Path(os.environ["HOLDFAST_CA"])
    path.write_bytes("# Müller\n".encode("latin-1") + path.read_bytes())
    connect().acquire(name).release()


def test_tls_mistakes_name_their_cause(
    connect, server, tls, tls_files, monkeypatch, name
):
    with pytest.raises(holdfast.Unavailable, match="does not speak TLS"):
        connect(server.address).acquire(name, wait=3600)
    install(tls, "foreign", "HOLDFAST_CERT")
    with pytest.raises(holdfast.Invalid, match="certificate and its key"):
        connect()
    install(tls, "foreign", "HOLDFAST_KEY")
    with pytest.raises(holdfast.Denied, match="client certificate"):
        connect().acquire(name)
    install(tls, "foreign", "HOLDFAST_CA")
    with pytest.raises(holdfast.Unavailable, match="not trusted"):
        connect().acquire(name)
    monkeypatch.delenv("HOLDFAST_CA")
    with pytest.raises(holdfast.Invalid, match="require HOLDFAST_CA"):
        connect()
    monkeypatch.delenv("HOLDFAST_KEY")
    with pytest.raises(holdfast.Invalid, match="set together"):
        connect()
    monkeypatch.delenv("HOLDFAST_CERT")
    with pytest.raises(holdfast.Unavailable, match="requires TLS"):
        connect().acquire(name)


def test_certificate_rotation(connect, tls, tls_files, name):
    install(tls, "foreign", *tls_files)
    client = connect()
    install(tls, "good", *tls_files)
    with client.lock(name) as grant:
        install(tls, "foreign", *tls_files)
        assert not grant.wait_lost(1.1)  # the files are read once a second
        client.acquire(name + " with the old certificate").release()


def test_tokens_and_their_rotation(connect, tmp_path, monkeypatch, name):
    operator, old, new = (secrets.token_hex(32) for _ in range(3))
    file = tmp_path / "token"

    def allow(token):
        Path("policy.yaml").write_text(
            'roles: {all: [{allow: [operate, lock], locks: ["*"]}]}\n'
            f"identities: {{ops: {{roles: [all], tokens: [{operator}]}}, "
            f"app: {{roles: [all], tokens: [{token}]}}}}\n"
        )
        cli("auth", "apply", "policy.yaml", "--auth-token-file", "operator")

    Path("operator").write_text(f"ops:{operator}")
    with Server(tmp_path, "--operator-token-file", "operator") as server:
        monkeypatch.setenv("HOLDFAST_SERVER", server.ready().address)
        monkeypatch.setenv("HOLDFAST_AUTH_TOKEN_FILE", f'"{file}"\r')
        allow(old)
        for text, message in (("#", "no token"), ("a\nb", "several"), ("a b", "white")):
            file.write_text(text)
            with pytest.raises(holdfast.Invalid, match=message):
                connect()
        file.write_text(new)
        with pytest.raises(holdfast.Denied):
            connect().acquire(name)
        for encoding in ENCODINGS:
            file.write_bytes(f"# mine\r\napp: {old}\r\n".encode(encoding))
            with connect() as client:
                client.acquire(name).release()

        with connect() as client, client.lock(name) as grant:
            file.write_text(new)  # ahead of the policy
            assert not grant.wait_lost(1.1)
            client.acquire(name + " with the old token").release()
            allow(new)
            client.acquire(name + " with the new token").release()
            file.unlink()
            assert not grant.wait_lost(1.1)
            client.acquire(name + " without a file").release()
        monkeypatch.setenv("HOLDFAST_AUTH_TOKEN_FILE", "operator")
        until(lambda: cli("lock", "get", name, check=False).returncode == 66)
