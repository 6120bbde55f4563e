"""Revocations that reach a client of the PostgreSQL engine before their grants."""

from holdfast._engine.calls import Calls


def test_a_revocation_is_forgotten_with_its_request():
    calls = Calls("")
    calls.session = "s"
    request = {"request": {"lane": 0, "n": 1}, "lock": "a", "waitForever": True}

    def keepalive(**listing):
        answer = {"state": "open", "held": None, **listing}
        return calls.begin("KeepAlive", {}).outcome(answer)["revoked"]

    revocation = {"grant": "s.0.1", "by": "ann"}
    calls.begin("Acquire", request)
    assert keepalive(revoked={"0.1": {"by": "ann"}}) == [revocation]
    calls.begin("Acquire", request)  # a poll replaces the claim
    assert keepalive() == [revocation]
    calls.begin("Cancel", request).outcome({"state": "over", "was": "over"})
    assert keepalive() == []
