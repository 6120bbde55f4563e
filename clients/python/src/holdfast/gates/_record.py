"""The lines of text in which the file and S3 gates keep their marks."""

import ast

from ..errors import Refused
from ._fence import Policy, Token, parse, parse_mark, raised_at, raised_by


def values(lines: list[str], name: str) -> list[str]:
    """Return the values of all lines of the form "NAME VALUE"."""
    prefix = name + " "
    return [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]


def advance(
    lines: list[str], policy: Policy, token: Token, writing: bool
) -> tuple[bool, list[str]]:
    """Judge a token. Return whether the mark rose, and the lines up to the marks."""
    marks: dict[tuple[str, int], str] = {}
    seen = None
    try:
        lock = ast.literal_eval(values(lines[1:2], "lock")[0])  # quoted by Go
        for mark in values(lines, "mark"):
            old = parse_mark(mark.split('"')[-2])
            marks[old.domain, old.slot] = mark
            if (old.domain, old.slot) == (token.domain, token.slot):
                seen = old
    except (IndexError, SyntaxError, ValueError):
        raise Refused("bad-record", "the gate's record is damaged") from None
    active = next(iter(values(lines, "active")), "")
    raised = policy.judge(token, lock, active, seen, writing)
    if raised:
        mark = f'{raised_at()} "{raised_by()}" "{token.text}"'
        marks[token.domain, token.slot] = mark
    mark_lines = [f"mark {marks[key]}" for key in sorted(marks)]
    return raised, [*lines[:2], f"active {token.domain}", *mark_lines]


def check_intent(intent: bytes, token: Token) -> None:
    """Refuse the token if its slot's intent announces a higher one."""
    try:
        newer = parse(intent.decode(errors="replace"))
    except Refused:
        return  # an intent may be torn, because it is not synced
    same_lock = (newer.domain, newer.lock) == (token.domain, token.lock)
    if same_lock and newer.number > token.number:
        raise Refused(
            "stale",
            f"offered {token.number} of lock {token.lock!r}, seen {newer.number} of "
            f"lock {newer.lock!r}: a newer holder exists; "
            "stop, and acquire the lock again",
        )
