"""Reads libpq's service files."""

import configparser
import os


def lookup(service: str) -> dict[str, str] | None:
    """Return a service's keywords, or None if only libpq can find them.

    It alone knows its built-in directory, and asks LDAP.
    """
    paths = [os.environ.get("PGSERVICEFILE", os.path.expanduser("~/.pg_service.conf"))]
    if directory := os.environ.get("PGSYSCONFDIR"):
        paths.append(os.path.join(directory, "pg_service.conf"))
    for path in paths:
        services = configparser.ConfigParser(strict=False, interpolation=None)
        try:
            services.read(path)
        except (configparser.Error, UnicodeError):
            return None
        if service in services:
            return None if "ldap" in services[service] else dict(services[service])
    return None
