"""Writes the parameters of statements as literals of PostgreSQL."""

from .._sql.adapter import Statement, template


def inline(sql: str, *parameters: str) -> str:
    """Write the parameters as literals, so that statements can be sent together."""
    escaped = [p.replace("\\", "\\\\").replace("'", "''") for p in parameters]
    return template(sql).format(*[f"E'{text}'" for text in escaped])


def script(statements: list[Statement]) -> str:
    """Join statements for one round trip. The server stops at the first error."""
    return "; ".join([inline(*statement) for statement in statements])
