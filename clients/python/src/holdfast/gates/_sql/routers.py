"""Refuses the reads that a Django router sends from fenced code to a replica.

A replica may lack the previous holder's commit, so an update would be lost.
"""

import contextlib
import functools
import importlib
import re
from typing import Any

from ...errors import Invalid
from .adapter import IS_REPLICA

_READ = re.compile(r"(?:[\s(]|/\*.*?\*/)*+(?:SELECT|WITH)\b", re.I | re.S)


def watch(primary: str, vendor: str, cleanup: contextlib.ExitStack) -> None:
    """Check this thread's statements on the other databases, until `cleanup` ends."""
    db = importlib.import_module("django.db")
    if not db.router.routers:
        return
    for alias in db.connections:
        if alias != primary and db.connections[alias].vendor == vendor:
            other = db.connections[alias]
            check = _Check(primary, other)
            # Jobs of several tasks end in any order, and execute_wrapper pops the last.
            other.execute_wrappers.insert(0, check)
            cleanup.callback(other.execute_wrappers.remove, check)


class _Check:
    """An execute wrapper for one other database."""

    def __init__(self, primary: str, connection: Any) -> None:
        self._primary = primary
        self._connection = connection

    def __call__(self, execute: Any, sql: Any, *arguments: Any) -> Any:
        if _READ.match(str(sql)):
            apps = importlib.import_module("django.apps").apps
            for model in apps.get_models(include_auto_created=True):
                if _mentions(str(sql), model._meta.db_table):
                    self._check(model)
        return execute(sql, *arguments)

    def _check(self, model: Any) -> None:
        router = importlib.import_module("django.db").router
        if router.db_for_write(model) != self._primary:
            return
        # A router that chooses at random may name the primary this time.
        if router.db_for_read(model) != self._primary or self._is_replica:
            raise Invalid(
                f"fenced code reads {model._meta.label} from the replica "
                f"{self._connection.alias!r}, which may lag: read with "
                f"using({self._primary!r}), or inside atomic() and have "
                f"DATABASE_ROUTERS choose {self._primary!r} there"
            )

    @functools.cached_property
    def _is_replica(self) -> bool:
        if self._connection.settings_dict["TEST"].get("MIRROR") == self._primary:
            return True
        with self._connection.connection.cursor() as cursor:
            cursor.execute(IS_REPLICA[self._connection.vendor])
            return bool(cursor.fetchone()[0])


def _mentions(sql: str, table: str) -> bool:
    return table in sql and bool(re.search(rf"(?<!\w){re.escape(table)}(?!\w)", sql))
