"""Describes a wrong argument, which may be a secret that was put in the wrong place."""


def describe(value: object) -> str:
    """Return None, a flag or a number as it is, and of any other value its type."""
    if value is None or type(value) in (bool, int, float):
        return repr(value)
    return f"of type {type(value).__name__}"
