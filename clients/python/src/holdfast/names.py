"""The rules for lock names that all clients share."""

import hashlib
import re
import unicodedata
from collections.abc import Iterable

from .errors import Invalid

__all__ = ["idempotency_key", "order", "validate"]

_MAX_BYTES = 512
# Fillers and variation selectors, which have no general category of their own.
_INVISIBLE = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2065\u3164\ufe00-\ufe0f\uffa0"
    "\ufff0-\ufff8\U000e0000-\U000e0fff]"
)


def validate(name: str) -> None:
    """Raise `Invalid` unless the service accepts `name` as a lock's name."""
    if not isinstance(name, str):
        raise Invalid(f"lock name has the type {type(name).__name__}: want str")
    try:
        size = len(name.encode())
    except UnicodeEncodeError:
        raise Invalid(f"lock name {name[:64]!r} is not valid Unicode") from None
    if not 1 <= size <= _MAX_BYTES:
        raise Invalid(f"lock name has {size} bytes: want 1 to {_MAX_BYTES}")
    if name.isascii() and name.isprintable():
        return
    for char in name:
        category = unicodedata.category(char)
        if category in ("Cc", "Cf", "Zl", "Zp") or _INVISIBLE.match(char):
            what = "control" if category == "Cc" else "invisible"
            raise Invalid(
                f"lock name {name[:64]!r} has the {what} character U+{ord(char):04X}"
            )
    if not unicodedata.is_normalized("NFC", name):
        raise Invalid(
            f"lock name {name[:64]!r} is not in Unicode normal form C: "
            "use unicodedata.normalize('NFC', name)"
        )


def order(names: Iterable[str]) -> list[str]:
    """Return the distinct names in the order in which a lock set takes them."""
    return sorted(set(names), key=str.encode)


def idempotency_key(lock: str, operation: str) -> str:
    """Return the UUID that every holder of `lock` derives for `operation`."""
    if not isinstance(operation, str) or not operation:
        raise Invalid("operation is empty, or of another type: want a non-empty str")
    text = f"holdfast idempotency 1\n{lock}\n{operation}"
    h = hashlib.sha256(text.encode()).hexdigest()
    return f"{h[:8]}-{h[8:12]}-8{h[13:16]}-8{h[17:20]}-{h[20:32]}"
