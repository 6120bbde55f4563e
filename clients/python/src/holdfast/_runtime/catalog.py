"""Advice on rights to PostgreSQL's own objects, which no installer grants."""

import re

_DENIED = re.compile(r"permission denied for (function|view|table) (pg_\w+)")


def catalog_advice(message: str) -> str | None:
    """Say how to get the right that an error denies, if it is on such an object."""
    denied = _DENIED.search(message)
    if denied is None:
        return None
    right = "EXECUTE ON FUNCTION" if denied[1] == "function" else "SELECT ON"
    return f"in this database, a superuser must grant this role {right} {denied[2]}"
