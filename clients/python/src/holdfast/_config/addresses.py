"""Parses lists of server addresses."""

import ipaddress
import re
from collections.abc import Sequence
from typing import NamedTuple

from ..errors import Invalid
from . import postgres
from .input import clean, is_blank

_MAX_ADDRESSES = 64
_MAX_HOST_CHARACTERS = 254
_DEFAULT_PORT = 7433
_SCHEME_USES_TLS = {
    "tcp": None,
    "grpc": None,
    "http": False,
    "https": True,
    "grpcs": True,
}
_HOST_PORT = re.compile(r"(?:\[([^\[\]]+)\]|([\w.-]*)):([^:]*)")


class Address(NamedTuple):
    """One server."""

    host: str
    port: int

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"

    def is_loopback(self) -> bool:
        """Report whether the address certainly stays on this machine."""
        try:
            ip = ipaddress.ip_address(self.host)
        except ValueError:
            return self.host.lower() == "localhost"
        return ip.is_loopback


def parse(
    setting: str, servers: str | Sequence[str]
) -> tuple[list[Address], bool | None]:
    """Return the addresses, and whether their scheme asks for TLS, if it says."""
    addresses: list[Address] = []
    schemes: set[bool] = set()
    for number, item in enumerate(_split(setting, servers), 1):
        try:
            address, tls = _parse_one(item)
        except ValueError as error:
            # Any part of a malformed address may be a password.
            raise Invalid(
                f"{setting}: address {number} {error}: "
                "want host:port, such as 127.0.0.1:7433"
            ) from None
        if address in addresses:
            raise Invalid(f"{setting} lists {address} twice")
        addresses.append(address)
        if tls is not None:
            schemes.add(tls)
    if not 1 <= len(addresses) <= _MAX_ADDRESSES:
        raise Invalid(
            f"{setting} has {len(addresses)} addresses: want 1 to {_MAX_ADDRESSES}"
        )
    if len(schemes) > 1:
        raise Invalid(f"{setting} mixes http and https: use one scheme")
    return addresses, schemes.pop() if schemes else None


def parse_advertised(text: str) -> Address | None:
    """Return an address that a server has named, or None if it is not valid."""
    try:
        return _parse_one(text)[0]
    except ValueError:
        return None


def _split(setting: str, servers: str | Sequence[str]) -> list[str]:
    if not isinstance(servers, str):
        try:
            servers = ",".join(servers)
        except TypeError:
            raise Invalid(f'{setting}: want "host:port", or a list of such') from None
    if postgres.matches(servers):
        raise Invalid(
            f"{setting} has a PostgreSQL address: to keep the locks in that database, "
            "pass it as Client(engine=...)"
        )
    # This comes before the split, because a password may contain a separator.
    if "@" in servers:
        raise Invalid(f"{setting}: an address has credentials: want host:port only")
    text = clean(servers)
    is_ipv6 = re.fullmatch(r"\[[0-9a-fA-F.]*:[0-9a-fA-F.]*:[0-9a-fA-F:.]*\]", text)
    if text.startswith("[") and text.endswith("]") and not is_ipv6:
        text = text[1:-1]
    text = "".join(" " if is_blank(char) or char in ",;" else char for char in text)
    return [item for item in map(clean, text.split()) if item]


def _parse_one(item: str) -> tuple[Address, bool | None]:
    if re.search("[\"']", item):
        raise ValueError("has a stray quote")
    scheme, is_url, rest = item.rpartition("://")
    if is_url and scheme.lower() not in _SCHEME_USES_TLS:
        raise ValueError("has an unknown scheme")
    rest = rest.rstrip("/")
    if re.search("[/?#@]", rest):
        raise ValueError("has a path, a query or credentials")
    if not is_url and (":" not in rest or rest.endswith("]")):
        rest = f"{rest}:{_DEFAULT_PORT}"  # in a URL, 80 or 443 could be meant
    match = _HOST_PORT.fullmatch(rest)
    if not match:
        raise ValueError("has an invalid host" if ":" in rest else "has no port")
    host, port = match[1] or match[2], match[3]
    if not host:
        raise ValueError("has no host")
    if not re.fullmatch("[0-9]{1,5}", port) or not 0 < int(port) < 65536:
        raise ValueError("has no port from 1 to 65535")
    if len(host) > _MAX_HOST_CHARACTERS:
        raise ValueError("has a host that is too long")
    if host.isdigit():
        raise ValueError("has no host")
    try:
        if match[1]:
            ipaddress.ip_address(host)
        host = host.encode("idna").decode()
    except ValueError:
        raise ValueError("has an invalid host") from None
    return Address(host, int(port)), _SCHEME_USES_TLS.get(scheme.lower())
