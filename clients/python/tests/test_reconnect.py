"""Checks the decision to open a connection against the cases that all clients share."""

import json

import pytest
from support import REPOSITORY

from holdfast._network.reconnect import AddressState, decide

PATH = REPOSITORY / "clients/conformance/testdata/reconnect.json"
CASES = json.loads(PATH.read_text("utf-8"))["cases"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_decide(case):
    state = AddressState(
        ttl=case["ttl"] / 1000,
        debt=case["debt"] / 1000,
        kept=case["kept"],
        refused=case["refused"],
        attempts=[age / 1000 for age in case["attempts"]],
        on_kept=case["onKept"],
        rivals=[age / 1000 for age in case["rivals"]],
    )
    assert decide(state) == (case["reuse"], pytest.approx(case["delay"] / 1000))
