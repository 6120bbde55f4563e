"""The SQLSTATEs with which the gate's routines refuse a token."""

from ...errors import Refused
from .._fence import ARM_ADVICE

OTHER_TRANSACTION = "ZHF04"
NO_TOKEN = "ZHF10"
STALE = "ZHF15"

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
    return Refused(kind, f"{ARM_ADVICE} ({message})" if kind == "unarmed" else message)
