"""Unarmed writes to files and S3 objects, and puts that a balancer sends twice."""

import secrets
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import boto3
import pytest
from botocore.awsrequest import AWSResponse
from support import cli, resource

import holdfast
from holdfast import gates


def token(number: int) -> str:
    return f"{number}@{1:032x}.{1:016x}.x0.l"


def refusal(call: Callable[..., None], *arguments: str) -> str:
    with pytest.raises(holdfast.Refused) as caught:
        call(*arguments)
    return caught.value.kind


def s3_gate(key: str, before_send: Any = None) -> gates.S3Gate:
    s3 = boto3.client("s3", endpoint_url=resource("S3"))
    if before_send:
        s3.meta.events.register("before-send.s3", before_send)
    return gates.S3Gate(s3, "shop", key)


@pytest.fixture
def key() -> str:
    key = secrets.token_hex(4)
    endpoint = f"{resource('S3')}/shop/{key}"
    cli("gate", "init", "--kind", "s3", "--endpoint", endpoint, "--lock", "l")
    return key


def test_an_unarmed_write_to_a_file_makes_lower_tokens_stale() -> None:
    place = ("--kind", "file", "--path", "sum")
    cli("gate", "init", *place, "--lock", "l")
    gate = gates.FileGate("sum")
    gate.arm(token(33))
    assert refusal(gate.write, token(35), "unarmed") == "unarmed"
    for number in (34, 33):
        assert refusal(gate.write, token(number), "late") == "stale"
        assert refusal(gate.arm, token(number)) == "stale"
    by_go = cli("gate", "arm", *place, "--token", token(34), check=False)
    assert "stale" in by_go.stderr
    assert not Path("sum").exists()
    gate.arm(token(35))
    gate.write(token(35), "armed")
    assert Path("sum").read_text() == "armed"


def test_an_unarmed_write_to_s3_is_refused(key: str) -> None:
    gate = s3_gate(key)
    gate.arm(token(33))
    assert refusal(gate.write, token(34), "unarmed") == "unarmed"
    assert refusal(s3_gate(key).write, token(33), "late") == "stale"
    assert gate.read() is None
    gate.arm(token(34))
    gate.write(token(34), "armed")
    assert gate.read() == b"armed"


@pytest.mark.parametrize("then", ["unreadable", "overwritten", "armed"])
def test_a_resent_put_is_never_called_unwritten(key: str, then: str) -> None:
    """The refusal of the second copy was taken as proof that nothing was written."""

    def balance(request: Any, **_: object) -> AWSResponse | None:
        empty = SimpleNamespace(stream=lambda: [b""])
        if request.method == "GET":
            is_denied = resent and then == "unreadable"
            return AWSResponse(request.url, 403, {}, empty) if is_denied else None
        resent.append(request)
        s3.put_object(Bucket="shop", Key=key, Body=request.body.read())
        for number in range(2, 19):
            other.arm(token(number))
        if then == "overwritten":
            other.write(token(18), "successor")
        return AWSResponse(request.url, 412, {}, empty)

    resent: list[Any] = []
    s3 = boto3.client("s3", endpoint_url=resource("S3"))
    other = s3_gate(key)
    other.arm(token(1))
    if then == "armed":
        s3_gate(key, balance).write(token(1), "twice")
        assert other.read() == b"twice"
    else:
        with pytest.raises(holdfast.OutcomeUnknown):
            s3_gate(key, balance).write(token(1), "twice")
