"""The rules for a further attempt, without a clock."""

import json
import math

import pytest
from support import REPOSITORY

from holdfast._arming.attempt import (
    Attempt,
    Obstacle,
    Setback,
    by_kind,
    pool_full,
    silence,
)
from holdfast._arming.retries import Retries
from holdfast._rpc.replies import Misconfigured, Retry
from holdfast._rpc.transport import Call
from holdfast._runtime.time import now
from holdfast.errors import Refused

TABLE = REPOSITORY / "clients/conformance/testdata/retry-pauses.json"
PAUSES = json.loads(TABLE.read_text())
ERROR = OSError()
NONE = math.inf
SETBACKS = {
    "http down": Setback(ERROR, Obstacle.UNREACHABLE, 60),
    "http draining": Setback(ERROR, Obstacle.DRAINING, 60),
    "http down, timeout 20": Setback(ERROR, Obstacle.UNREACHABLE, 20, 20),
    "http draining, timeout 20": Setback(ERROR, Obstacle.DRAINING, 20, 20),
    "http down, timeout 120": Setback(ERROR, Obstacle.UNREACHABLE, 120, 120),
    "http draining, timeout 120": Setback(ERROR, Obstacle.DRAINING, 120, 120),
    "database down": Setback(ERROR, Obstacle.UNREACHABLE),
    "draining": by_kind(Refused("undrained", "")),
    "stale": by_kind(Refused("stale", "")),
    "pool": pool_full(ERROR),
    "pool, timeout 10": pool_full(ERROR, 10),
    "service": Setback(ERROR, Obstacle.SERVICE_AWAY),
}


def play(retries, setback, time=0.0, took=0.001, is_contended=False):
    """Fail until the call ends. Return that time, and the retries."""
    made, seconds = [], math.inf
    while True:
        began, time = time, time + min(took, seconds)
        retry = retries.after(setback, 0, began, time, is_contended)
        if retry is None:
            return time, made
        made.append(retry)
        time, seconds = time + retry.pause, retry.seconds


@pytest.mark.parametrize(
    "name, gives_back, ends",
    [
        # The ends are for no explicit wait, and for waits of 0, 5 and 600 seconds.
        ("http down", True, [60, 0, 5, 600]),
        ("http draining", False, [60, 60, 60, 600]),
        ("http down, timeout 20", True, [20, 0, 5, 20]),
        ("http draining, timeout 20", False, [20, 20, 20, 20]),
        ("http down, timeout 120", True, [120, 0, 5, 120]),
        ("http draining, timeout 120", False, [120, 120, 120, 120]),
        ("database down", True, [0, 0, 5, 600]),
        ("draining", False, [0, 0, 5, 600]),
        ("stale", None, [0, 0, 0, 0]),
        ("pool", True, [30, 0, 5, 600]),
        ("pool, timeout 10", True, [10, 0, 5, 10]),
        ("service", True, [0, 0, 5, 600]),
    ],
)
def test_when_a_call_ends(name, gives_back, ends):
    for wait, expected in zip([NONE, 0, 5, 600], ends):
        end, retries = play(Retries(wait), SETBACKS[name])
        assert end == pytest.approx(expected, abs=0.21)
        assert all(retry.gives_back is gives_back for retry in retries)


def test_a_restarted_proxy_gets_a_minute_to_drain():
    retries = Retries(NONE)
    assert retries.after(SETBACKS["http down"], 0, 0, 10, False)
    end, _ = play(retries, SETBACKS["http draining"], time=10)
    assert end == pytest.approx(70, abs=0.01)


def test_pauses_double_up_to_two_seconds():
    _, retries = play(Retries(600), SETBACKS["http down"], took=1e-6)
    for retry, most in zip(retries, [0.2, 0.4, 0.8, 1.6, 2, 2, 2]):
        assert most / 2 <= retry.pause <= most + 0.001


@pytest.mark.parametrize("case", PAUSES["cases"], ids=lambda case: case["name"])
def test_the_pauses_that_all_clients_share(case):
    names = {
        "unreachable": "http down",
        "undrained": "http draining",
        "database-down": "database down",
        "pool-full": "pool",
    }
    setback = SETBACKS[names[case["obstacle"]]]
    for _ in range(20):  # the back-off is random
        wait = NONE if case["wait"] is None else case["wait"]
        retries = Retries(wait, case["election"])
        for _ in range(case["earlier"]):
            retries.after(setback, 0, 0, 0, case["contended"])
        retry = retries.after(setback, 0, 0, case["took"], case["contended"])
        if case["action"] == "fail":
            assert retry is None
        else:
            assert retry.gives_back is (case["action"] == "give-back")
            assert case.get("python", case["least"]) <= retry.pause
            assert retry.pause <= case.get("python", case["most"])


@pytest.mark.parametrize("wait, share", [(120, 0.5), (600, 0.75), (3600, 0.88)])
def test_a_host_whose_packets_are_dropped_leaves_the_lock_to_others(wait, share):
    _, retries = play(Retries(wait), SETBACKS["http down"], took=15, is_contended=True)
    assert sum(retry.pause for retry in retries) >= share * wait


def test_only_the_first_silence_has_a_short_pause():
    """A pooler's pause of 15 seconds left a replica idle for two minutes."""
    _, retries = play(Retries(3600), silence(ERROR), took=12, is_contended=True)
    assert [retry.pause for retry in retries[:3]] == [12, 120, 120]


def test_a_pause_leaves_half_of_the_gates_timeout():
    retry = Retries(600).after(SETBACKS["http down, timeout 20"], 0, 0, 4, True)
    assert retry.pause == retry.seconds == 8


@pytest.mark.parametrize(
    "is_serving, is_retry, is_contended, stays",
    [
        (True, False, True, True),
        (False, True, False, False),
        (None, False, False, False),
        (None, True, True, False),
        (None, True, False, True),
    ],
)
def test_when_the_gate_stays_in_a_pools_queue(
    is_serving, is_retry, is_contended, stays
):
    attempt = Attempt(
        seconds=600 if is_retry else math.inf,
        pool_until=now() + 3600,
        is_contended=lambda: is_contended,
    )
    assert bool(attempt.pool_seconds(is_serving)) is stays


@pytest.mark.parametrize(
    "has_deadline, failure, gives_up",
    [(False, Retry, True), (True, Retry, False), (True, Misconfigured, True)],
)
def test_an_explicit_wait_outlasts_a_ttl_of_failures(has_deadline, failure, gives_up):
    call = Call("Acquire", "", print)
    call.has_deadline = has_deadline
    assert bool(call.gives_up(failure(), limit=0)) is gives_up
