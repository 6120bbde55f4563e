"""Checks `stamp` against the vectors that all clients share."""

import json

import pytest
from support import REPOSITORY

import holdfast

PATH = REPOSITORY / "clients/conformance/testdata/stamps.json"
VECTORS = json.loads(PATH.read_text("utf-8"))


def test_stamps():
    for case in VECTORS["stamps"]:
        stamp = holdfast.stamp(case["token"])
        assert {"token": case["token"], **stamp._asdict()} == case


def test_claims():
    for case in VECTORS["claims"]:
        stored = holdfast.stamp(case["stored"]).value
        low, high, value = holdfast.stamp(case["offered"])
        assert (stored == value or low <= stored <= high) == case["admitted"], case


def test_refused_tokens():
    for case in [*VECTORS["refused"], {"token": "7", "kind": "malformed"}]:
        with pytest.raises(holdfast.Refused) as caught:
            holdfast.stamp(case["token"])
        assert caught.value.kind == case["kind"]
    with pytest.raises(holdfast.Invalid):
        holdfast.stamp(7)


def test_a_grant_has_a_stamp_while_it_is_held(client, name):
    with client.lock(name) as grant:
        assert holdfast.stamp(grant) == holdfast.stamp(grant.token)
    with pytest.raises(holdfast.LockLost):
        holdfast.stamp(grant)
