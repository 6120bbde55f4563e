"""Reads the arguments `engine` and `password` of a client."""

import os
import re
import types
from collections.abc import Callable, Hashable, Mapping
from dataclasses import replace
from typing import Any

from ..errors import Invalid
from . import postgres
from .input import check_function

DjangoSettings = Mapping[str, Any]

_DJANGO_PLACE = {"NAME": "dbname", "USER": "user", "HOST": "host", "PORT": "port"}
# Backends for PostgreSQL have all sorts of names, so only the others can be listed.
_OTHER_BACKEND = re.compile(r"\b(sqlite3|spatialite|mysql|oracle|mssql|dummy)$")


class Database:
    """The database that keeps a client's locks.

    Django's test runner changes its settings in place, after the application has
    created its client. They are therefore read again for each call.
    """

    def __init__(
        self, engine: str | DjangoSettings, password: Callable[[], str] | None
    ) -> None:
        if password is not None:
            if not callable(password):  # the value may be the password itself
                raise Invalid("password is not a function: want one that returns it")
            check_function("password", password)
        self._password = password
        self._source = engine if isinstance(engine, Mapping) else postgres.parse(engine)
        self.follows_django = isinstance(engine, Mapping)

    def place(self) -> Hashable:
        """Return a value that changes if the address names another database."""
        if isinstance(self._source, postgres.PostgresAddress):
            return None
        return tuple(str(self._source.get(name)) for name in _DJANGO_PLACE)

    def address(self) -> postgres.PostgresAddress:
        """Return the current address."""
        source = self._source
        if isinstance(source, postgres.PostgresAddress):
            return replace(source, password=self._password)
        # Unlike closures, methods of one object are equal, so clients share a pool.
        password = self._password or types.MethodType(_django_password, source)
        return replace(_django_address(source), password=password)


def _django_password(settings: DjangoSettings) -> str:
    return _text(settings.get("PASSWORD"))


def _django_address(settings: DjangoSettings) -> postgres.PostgresAddress:
    """Combine the settings in the order in which Django's backend does."""
    options = settings.get("OPTIONS") or {}
    if other := _OTHER_BACKEND.search(_text(settings.get("ENGINE"))):
        raise Invalid(
            f"engine: Django's database is {other[1]}, and only PostgreSQL can keep "
            "the locks: use a server instead, or holdfast.testing.Service().client() "
            "in tests and in development"
        )
    if not isinstance(options, Mapping):
        raise Invalid("engine: OPTIONS is not a dictionary")
    if not settings.get("NAME") and not options.get("service"):
        raise Invalid(
            "engine has no NAME: want the settings of one database, "
            'such as settings.DATABASES["default"]'
        )
    if callable(settings.get("PASSWORD")):
        raise Invalid("engine: PASSWORD is a function: pass it as password= instead")
    keywords = {str(key): _text(value) for key, value in options.items()}
    keywords.setdefault("dbname", _text(settings.get("NAME")))
    for name, keyword in _DJANGO_PLACE.items():
        if name != "NAME" and settings.get(name):
            keywords[keyword] = _text(settings[name])
    return postgres.of_keywords(keywords, _text(options.get("assume_role")))


def _text(value: object) -> str:
    if isinstance(value, bytes | os.PathLike):
        return os.fsdecode(value)
    return "" if value is None else str(value)
