"""Turns a token into strings that a document store can compare."""

import urllib.parse
from typing import NamedTuple

from ..errors import Refused
from ._fence import Holder, token_of


class Stamp(NamedTuple):
    """The `value` to store in a document, and the range of those it may replace.

    Exactly the older values of the same fence domain, slot and lock lie between
    `low` and `high`, if strings are compared byte by byte.
    """

    low: str
    high: str
    value: str


def stamp(token: Holder) -> Stamp:
    """Return the stamp of a grant or a token's text, for MongoDB or DynamoDB.

    Raise `Refused` for a malformed, shared, revocation or expired token.
    """
    parsed = token_of(token)
    if parsed.mode != "x" or parsed.expired:
        kind = {"s": "shared", "r": "revocation"}.get(parsed.mode, "expired")
        raise Refused(kind, "a stamp needs an exclusive token that has not expired")
    low = f"{parsed.domain}.{parsed.slot}.{urllib.parse.quote(parsed.lock)}@"
    high = f"{low}{parsed.number:019}"
    return Stamp(low, high, f"{high}.{parsed.incarnation}")
