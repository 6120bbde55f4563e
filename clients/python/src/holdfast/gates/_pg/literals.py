"""Writes the parameters of statements as literals of PostgreSQL."""

from .._sql.adapter import Statement, template

_FROM_COMMENT = "substring(current_query() FROM 'holdfast_{}=([-0-9][^ ]*) ')"


def inline(sql: str, *parameters: str) -> str:
    """Write the parameters as literals, so that statements can be sent together."""
    escaped = [p.replace("\\", "\\\\").replace("'", "''") for p in parameters]
    return template(sql).format(*[f"E'{text}'" for text in escaped])


def script(statements: list[Statement]) -> str:
    """Join statements for one round trip. The server stops at the first error."""
    return "; ".join([inline(*statement) for statement in statements])


def in_comment(sql: str, *parameters: str) -> str:
    """Write a CALL for a driver that sends only text. Parameters are tokens or numbers.

    pg_stat_statements may keep an entry for each literal in a CALL, but it ignores what
    follows the semicolon. A token has no space, asterisk or equals sign.
    """
    numbered = dict(enumerate(parameters, 1))
    call = template(sql).format(*map(_FROM_COMMENT.format, numbered))
    values = " ".join([f"holdfast_{n}={value}" for n, value in numbered.items()])
    return f"{call}; /* {values} */"
