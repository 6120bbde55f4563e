"""Reads a PostgreSQL address in the forms that the command line accepts.

No error quotes the address, because any part of a malformed one may be a password.
"""

import getpass
import itertools
import os
import re
import ssl
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass

from ..errors import Invalid
from . import services
from .input import MAX_PATH_CHARACTERS, clean, resolve_path

_SCHEME = re.compile(
    r"(jdbc:postgresql|r2dbc:(?:pool:)?postgres(?:ql)?(?::failover)?"
    r"|(?:postgres|postgresql|postgis|pgsql|psql|pg|pgx[45]?|ecto|timescale(?:db)?)"
    r"(?:\+\w+)?)://"
)
_HOST = re.compile(r"(?:\[([^\]]+)\]|([^:\[\]]*))(?::([0-9]*))?")
# A bare IPv6 address and a socket's directory may have colons too.
_HOST_WITH_PORT = re.compile(r"(?:\[([^\]]+)\]|([^:\[\]/]+)):([0-9]+)")
_PAIR = re.compile(
    r"([A-Za-z_][\w.]*)\s*=\s*"
    r"(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'\\])(?:\\.|[^\s\\])*)|$)\s*",
    re.S,
)
# Other drivers' names for libpq's keywords.
_ALIASES = {
    "database": "dbname",
    "sslMode": "sslmode",
    "sslRootCert": "sslrootcert",
    "channelBinding": "channel_binding",
    "sslNegotiation": "sslnegotiation",
    "requireAuth": "require_auth",
}
_LIBPQ_KEYWORD = re.compile(
    r"host|port|dbname|user|password|passfile|service(file)?|require_auth|options"
    r"|channel_binding|connect_timeout|keepalives(_idle|_interval|_count)?"
    r"|tcp_user_timeout|application_name|krbsrvname|hostaddr|gssencmode|requirepeer"
    r"|ssl(mode|rootcert|cert|certmode|key|password|crl|crldir|sni|negotiation)"
    r"|ssl_(min|max)_protocol_version|requiressl"
)
# These protect or redirect a connection, so an unknown one must not be ignored.
_TRANSPORT_KEYWORD = re.compile(
    r"(?i)(?!sslResponseTimeout|sslcompression)(ssl|tls|gssenc|require(peer|ssl)"
    r"|hostaddr|socket(factory|_dir|$)|unix_sock|pg(host|port|dbname)$)"
)
_SERVER_SETTING = re.compile(r"role|search_path|synchronous_commit|\w+(\.\w+)+")
_SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_PLACE = ("host", "port", "dbname", "user")
_SECRETS = ("password", "sslpassword")
_NOT_POSTGRES = (
    "engine is not a PostgreSQL address, and Python has no other engine: "
    "want postgres://user@host/database"
)
_MALFORMED = (
    "engine: the address is malformed; check its port, and percent-encode characters "
    "such as / ? @ % in its password and database name"
)


@dataclass(frozen=True, repr=False)
class PostgresAddress:
    """Where and how to connect. Its text has no password."""

    keywords: dict[str, str]  # libpq's
    server_settings: dict[str, str]
    origin: str  # the application's schema, if a driver's own parameter names it
    password: Callable[[], str] | None = None  # if it can change; "" keeps the keyword

    def get(self, keyword: str) -> str:
        """Return a keyword's value, or else that of its environment variable."""
        return _setting(self.keywords, keyword)

    def __str__(self) -> str:
        host = self.get("host") or self.get("hostaddr") or self.get("service")
        port = self.get("port") and ":" + self.get("port")
        return f"PostgreSQL at {host or 'localhost'}{port}/{self.get('dbname')}"


def matches(text: str) -> bool:
    """Report whether text is meant as a PostgreSQL address, even a malformed one."""
    text = clean(text)
    pair = _PAIR.match(text)
    return bool(_SCHEME.match(text) or pair and _LIBPQ_KEYWORD.fullmatch(pair[1]))


def parse(text: str) -> PostgresAddress:
    """Return an address, without the parameters that only other drivers know."""
    if not isinstance(text, str):
        raise Invalid(
            f"engine has the type {type(text).__name__}: want a URL as str, "
            "such as SQLAlchemy's url.render_as_string(hide_password=False), "
            'or Django\'s settings.DATABASES["default"]; '
            "a function that returns the password goes into password="
        )
    text = clean(text)
    if not text:
        raise Invalid("engine is empty: want postgres://user@host/database")
    if text[0] in "\"'":
        raise Invalid("engine begins with a quote: remove the quotes around it")
    url = _SCHEME.match(text)
    if url:
        return _address_of(url[1], _split_url(url[1], text.partition("://")[2]))
    return _address_of("", _split(text))


def of_keywords(keywords: dict[str, str], role: str) -> PostgresAddress:
    """Return the address for a driver's arguments, without those of the driver itself.

    The session assumes `role`, unless that is empty.
    """
    written = {
        key: value
        for key, value in keywords.items()
        if _LIBPQ_KEYWORD.fullmatch(key) or _TRANSPORT_KEYWORD.match(key)
    }
    return _address_of("", written | ({"role": role} if role else {}))


def _address_of(scheme: str, written: dict[str, str]) -> PostgresAddress:
    given = {_ALIASES.get(key, key): value for key, value in written.items()}
    if not _setting(given, "service"):  # a service outranks the variables
        # A later change of the environment must not move the locks.
        given |= {key: _setting(given, key) for key in _PLACE}
    _check_values(given)
    _translate_ssl_mode(scheme, given)
    _locate_ssl_files(given)
    keywords = {}
    for key in filter(given.get, given):
        if _LIBPQ_KEYWORD.fullmatch(key):
            keywords[key] = given[key]
        elif _TRANSPORT_KEYWORD.match(key):
            raise Invalid(
                f"engine: {key:.80} cannot be applied: "
                "use host, sslmode, sslrootcert, sslcert and sslkey instead"
            )
    settings = {key: given[key] for key in given if _SERVER_SETTING.fullmatch(key)}
    origin = given.get("schema") or given.get("currentSchema", "")
    _require_database(keywords)
    return PostgresAddress(keywords, settings, origin)


def _require_database(keywords: dict[str, str]) -> None:
    """Refuse libpq's default, with which a mistyped address would have other locks."""
    if service := _setting(keywords, "service"):
        listed = services.lookup(service)
        if listed is None:
            return
        keywords = listed | keywords
    if _setting(keywords, "dbname"):
        return
    role = urllib.parse.quote(_setting(keywords, "user") or _system_user(), safe="")
    raise Invalid(
        "engine: the PostgreSQL address names no database; any existing locks are in "
        "the one with the role's name, so write "
        f"postgres://{role}@{_authority(keywords)}/{role}, or name another; "
        "keep any password and parameters"
    )


def _system_user() -> str:
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container's user may have no name
        return "ROLE"


def _authority(keywords: dict[str, str]) -> str:
    """Return the hosts and ports as a URL has them."""
    hosts = _setting(keywords, "host") or _setting(keywords, "hostaddr") or "localhost"
    ports = itertools.cycle(_setting(keywords, "port").split(","))
    places = []
    for host, port in zip(hosts.split(","), ports):
        is_ipv6 = ":" in host and not host.startswith("/")
        written = f"[{host}]" if is_ipv6 else urllib.parse.quote(host, safe="")
        places.append(f"{written}:{port or 5432}")
    return ",".join(places)


def _setting(given: dict[str, str], keyword: str) -> str:
    variable = "PGDATABASE" if keyword == "dbname" else "PG" + keyword.upper()
    return given.get(keyword) or os.environ.get(variable, "")


def _split(text: str) -> dict[str, str]:
    """Split keyword=value pairs."""
    given, position = {}, 0
    while position < len(text):
        pair = _PAIR.match(text, position)
        # In ADO.NET's form, the password would become part of another value.
        if not pair or pair[1] not in _SECRETS and ";" in (pair[3] or ""):
            raise Invalid(_NOT_POSTGRES)
        given[pair[1]] = re.sub(r"(?s)\\(.)", r"\1", pair[2] or pair[3] or "")
        position = pair.end()
    return given


def _split_url(scheme: str, rest: str) -> dict[str, str]:
    """Split what follows the scheme. urllib would refuse lists of hosts."""
    login, at, _ = rest.partition("/")[0].rpartition("@")
    user, _, password = login.partition(":")
    place, _, query = rest.removeprefix(login + at).partition("?")
    authority, _, database = place.partition("/")
    hosts = [_HOST.fullmatch(host) for host in authority.split(",")]
    if not all(hosts) or "@" in place or "?" in user or re.search("[&;]", database):
        raise Invalid(_MALFORMED)
    given = {
        "user": _decode(user),
        "password": _decode(password),
        "dbname": _decode(database),
        "host": _decode(",".join(host[1] or host[2] for host in hosts if host)),
        "port": ",".join(host[3] or "" for host in hosts if host),
    }
    if scheme.startswith("jdbc:") or "+" in scheme:
        query = query.replace("+", " ")  # as JDBC and SQLAlchemy do, but not libpq
    listed: dict[str, list[str]] = {"host": [], "port": []}
    for parameter in filter(None, query.split("&")):
        key, _, value = map(_decode, parameter.partition("="))
        if not re.fullmatch(r"[\w.\[\]-]+", key):
            raise Invalid(_MALFORMED)
        given[key] = value
        if key in listed:
            listed[key] += value.split(",")
    _gather_hosts(scheme, given, listed["host"], listed["port"])
    return given


def _gather_hosts(
    scheme: str, given: dict[str, str], hosts: list[str], ports: list[str]
) -> None:
    """Read the lists of SQLAlchemy (host=a:1&host=b:2) and asyncpg (host=a:1,b:2).

    libpq takes only the last of repeated parameters, so its reading stays unless the
    URL names a driver or has such a port.
    """
    pairs = [_HOST_WITH_PORT.fullmatch(host) for host in hosts]
    if not hosts or not any(pairs) and "+" not in scheme:
        return
    if len(ports) == len(hosts):
        given["port"] = ",".join(ports)
    else:
        ports = ["" if "," in given["port"] else given["port"]] * len(hosts)
    if any(pairs):
        hosts = [m[1] or m[2] if m else host for m, host in zip(pairs, hosts)]
        given["port"] = ",".join(m[3] if m else port for m, port in zip(pairs, ports))
    given["host"] = ",".join(hosts)


def _decode(text: str) -> str:
    if re.search("%(?![0-9a-fA-F]{2})", text):
        raise Invalid(_MALFORMED)
    return urllib.parse.unquote(text, errors="surrogateescape")


def _check_values(given: dict[str, str]) -> None:
    for key, value in given.items():
        # After a missing value or separator, errors would show the password.
        has_password = key not in _SECRETS and "password=" in value.lower()
        if has_password or re.search("[\0\ud800-\udfff]", value):
            raise Invalid(_MALFORMED)
        if key in _PLACE and len(value) > MAX_PATH_CHARACTERS:  # errors show these
            raise Invalid(f"engine: the address's {key} is too long")
    ports = given.get("port", "").split(",")
    hosts = given.get("hostaddr") or given.get("host")
    if hosts and len(ports) not in (1, hosts.count(",") + 1):
        raise Invalid(_MALFORMED)
    for port in filter(None, ports):
        if not re.fullmatch("[0-9]{1,5}", port) or not 0 < int(port) < 65536:
            raise Invalid(_MALFORMED)
    if not re.fullmatch("[0-9]{0,6}", given.get("connect_timeout", "")):
        raise Invalid("engine: connect_timeout must be a whole number of seconds")


def _translate_ssl_mode(scheme: str, given: dict[str, str]) -> None:
    """Replace the TLS parameters of JDBC, Prisma and node-postgres with sslmode."""
    mode, flag = given.get("sslmode", ""), given.pop("ssl", None)
    factory = given.pop("sslfactory", "").removeprefix("org.postgresql.ssl.")
    accept = given.pop("sslaccept", "")
    if flag is not None and not mode:
        mode = flag.lower()
        if mode in ("", "true", "1"):
            is_libpq = scheme in ("postgres", "postgresql") and not (factory or accept)
            mode = "require" if is_libpq else "verify-full"
        elif mode in ("false", "0"):
            mode = "prefer"
    if factory == "NonValidatingFactory":
        mode = "no-verify" if mode.startswith("verify-") else mode
    elif factory == "DefaultJavaSSLFactory":
        mode = "verify-full"
    elif factory not in ("", "LibPQFactory"):
        raise Invalid("engine: sslfactory cannot be applied: use sslmode instead")
    if accept == "strict" and mode != "disable":
        mode = "verify-full"
    elif accept == "accept_invalid_certs" and mode == "require":
        mode = "no-verify"
    if mode not in ("", "no-verify", *_SSL_MODES):
        raise Invalid(f"engine: sslmode must be one of {', '.join(_SSL_MODES)}")
    given["sslmode"] = mode


def _locate_ssl_files(given: dict[str, str]) -> None:
    def has(keyword: str, default: str) -> bool:
        path = os.path.expanduser(f"~/.postgresql/{default}")
        return bool(_setting(given, keyword)) or os.path.exists(path)

    has_key = has("sslkey", "postgresql.key")
    if given.get("sslcert") and not has_key and not _setting(given, "sslrootcert"):
        # Prisma names the authority so, relative to its own directory.
        path = given.pop("sslcert")
        in_prisma = os.path.join("prisma", path)
        given["sslrootcert"] = in_prisma if os.path.exists(in_prisma) else path
    for key in ("sslrootcert", "sslcert", "sslkey"):
        if given.get(key, "") not in ("", "system"):
            given[key] = resolve_path(f"engine: {key}", given[key])
    mode = _setting(given, "sslmode")
    lacks_root = mode.startswith("verify-") and not has("sslrootcert", "root.crt")
    if mode == "no-verify":
        # With require, libpq verifies the server unless the file is missing.
        given.update(sslmode="require", sslrootcert=os.path.join(os.devnull, "none"))
    elif mode != "disable" and (
        _setting(given, "sslrootcert") == "system"
        or (lacks_root and not _setting(given, "service"))
    ):
        # The libpq of a binary wheel does not know where this system's authorities are.
        authorities = ssl.get_default_verify_paths().cafile or "system"
        given.update(sslmode="verify-full", sslrootcert=authorities)
