"""Reads a time zone, and notices if its file has the rules of another zone.

An image's /etc/localtime is a link to a zone's file, usually that of UTC, so a mount
or a copy onto the link replaces that file. The command has the same check and table.
"""

import functools
import importlib.resources
import os
import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo

from .errors import Invalid

_UTC_NAME = re.compile(r"(Etc/)?(UTC|UCT|GMT([+-]?0)?|Greenwich|Universal|Zulu)")
_DAYS_OF_2019 = ((1, 15), (3, 20), (7, 15))


def read_zone(name: str) -> tzinfo | None:
    """Return the zone with a name, or None if there is none."""
    try:
        zone = ZoneInfo(name)
    except KeyError, OSError, ValueError:
        return None
    offsets = _offsets_in_2019(zone)
    if _known_offsets().get(name, offsets) == offsets:
        return zone
    if _UTC_NAME.fullmatch(name):
        return timezone(timedelta(0), name)
    if not _is_linked_as_local(name):
        return zone  # this host has other rules for it
    raise Invalid(
        f"this host's file for the time zone {name} has another zone's rules, as "
        "when /etc/localtime is mounted over it: remove that mount"
    )


def _offsets_in_2019(zone: ZoneInfo) -> str:
    days = (datetime(2019, month, day, tzinfo=UTC) for month, day in _DAYS_OF_2019)
    offsets = (day.astimezone(zone).utcoffset() or timedelta(0) for day in days)
    return ",".join(str(offset // timedelta(minutes=1)) for offset in offsets)


@functools.cache
def _known_offsets() -> dict[str, str]:
    file = importlib.resources.files(__package__) / "_offsets_2019.txt"
    rows = (line.split() for line in file.read_text("utf-8").splitlines())
    return {name: offsets for offsets, *names in rows for name in names}


def _is_linked_as_local(name: str) -> bool:
    target = os.path.realpath("/etc/localtime")
    database, found, _ = target.partition("zoneinfo/")
    return bool(found) and os.path.realpath(database + found + name) == target
