"""The SQLSTATEs with which the gate's routines refuse a token."""

from ...errors import Refused

OTHER_TRANSACTION = "ZHF04"
NO_TOKEN = "ZHF10"
STALE = "ZHF15"
ARM_ADVICE = "pass the gate in arm=[gate]"

_KIND_OF_STATE = {
    "ZHF01": "stale",
    NO_TOKEN: "malformed",
    "ZHF11": "malformed",
    "ZHF12": "domain",
    "ZHF13": "lock",
    "ZHF14": "slot",
    STALE: "stale",
    "ZHF16": "fork",
    "ZHF17": "shared",
    "ZHF18": "revocation",
    "ZHF19": "unarmed",
    "ZHF20": "bad-record",
    "ZHF21": "expired",
    "ZHF22": "template",
}


def refusal(state: str, message: str) -> Refused | None:
    """Return the refusal that an SQLSTATE stands for, if any."""
    kind = _KIND_OF_STATE.get(state)
    if not kind:
        return None
    advice = f"{ARM_ADVICE}: " if kind == "unarmed" else ""
    return Refused(kind, advice + message)
