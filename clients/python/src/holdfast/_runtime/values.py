"""Describes a wrong argument, which may be a secret that was put in the wrong place."""

import re

from ..errors import Invalid

_MAX_DIGITS = 20


def describe(value: object) -> str:
    """Return None, a flag or a number as it is, and of any other value its type."""
    if type(value) is int and abs(value) >= 10**_MAX_DIGITS:
        return f"a number of over {_MAX_DIGITS} digits"
    if value is None or type(value) in (bool, int, float):
        return repr(value)
    return f"of type {type(value).__name__}"


def check_str(name: str, value: str, least_bytes: int, most_bytes: int) -> None:
    """Raise `Invalid` unless the argument is text of that size, without controls."""
    if not isinstance(value, str):
        raise Invalid(f"{name} is {describe(value)}: want str")
    size = len(value.encode(errors="replace"))
    if not least_bytes <= size <= most_bytes:
        raise Invalid(f"{name} has {size} bytes: want {least_bytes} to {most_bytes}")
    if control := re.search("[\0-\x1f\x7f-\x9f]", value):
        raise Invalid(f"{name} has the control character U+{ord(control[0]):04X}")
    if re.search("[\ud800-\udfff]", value):
        raise Invalid(f"{name} is not valid Unicode")
