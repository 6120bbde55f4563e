"""No error shows a secret that was passed in the wrong place."""

import traceback

import pytest

import holdfast
from holdfast import gates

SECRETS = [
    "postgres://ann:s3cr3t@db/shop",
    "mysql://ann:s3cr3t,x/y@db/shop",
    "redis://db:1?password=s3cr3t",
    "Server=db;Password=s3cr3t",
    "ann:s3cr3t",
    "s3cr3t" * 11,
    "-----BEGIN PRIVATE KEY-----\ns3cr3t/x\n-----END PRIVATE KEY-----\n",
]


def shown(call, *args, **options):
    with pytest.raises(holdfast.HoldfastError) as caught:
        call(*args, **options)
    return "".join(traceback.format_exception(caught.value)) + repr(caught.value)


@pytest.mark.parametrize("secret", SECRETS)
def test_arguments(client, secret):
    gate = gates.PostgresGate(lambda: secret)
    texts = [
        shown(holdfast.Client, secret),
        shown(holdfast.Client, engine=[secret]),
        shown(holdfast.Client, label=secret + "\n"),
        shown(client.lock_all, secret),
        shown(client.lock, "a", arm=[secret]),
        shown(client.lock("a"), secret),
        shown(client.run_once_for, "a", [secret], print),
        shown(client.lead, "a", secret),
        shown(gates.PostgresGate, secret),
        shown(gates.PostgresGate.install_sql, secret),
        shown(gates.S3Gate, secret, "bucket", "key"),
        shown(gates.RedisGate, secret, "a"),
        shown(gates.HttpGate, secret),
        shown(gate.arm, secret),
        shown(gate.arm, {"token": secret}),
        shown(gate.fenced, None, "", isolation=secret),
    ]
    for option in ("ttl", "ssl", "max_waits", "password", "auth_token_file"):
        texts.append(shown(holdfast.Client, **{option: secret}))
    for option in ("wait", "shared", "limit", "value", "once_for", "arm"):
        texts.append(shown(client.lock, "a", **{option: {"url": secret}}))
    if "://" in secret:
        texts.append(shown(gates.SQLiteGate, secret, "a"))
        texts.append(shown(gates.FileGate, secret))
    assert [text for text in texts if "s3cr3t" in text] == []


@pytest.mark.parametrize("secret", SECRETS)
def test_variables(tls, monkeypatch, secret):
    for name in [*tls, "HOLDFAST_SERVICE_DOMAIN"]:
        for variable, value in {**tls, name: secret}.items():
            monkeypatch.setenv(variable, value)
        text = shown(holdfast.Client)
        assert name in text and "s3cr3t" not in text


def test_a_mistyped_file_is_shown(monkeypatch):
    monkeypatch.setenv("HOLDFAST_CA", "mistyped.pem")
    assert "mistyped.pem" in shown(holdfast.Client)
