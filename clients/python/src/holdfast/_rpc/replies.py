"""Classifies the results of calls."""

import errno
import json
import os
import socket
import ssl
from typing import Any

from .. import errors
from .._config.addresses import Address
from .._info import holder_of, run_of
from .http import NotHttp, Response

Message = dict[str, Any]

_ERRORS: dict[str, type[errors.HoldfastError]] = {
    "busy": errors.Busy,
    "held-by-you": errors.HeldByYou,
    "denied": errors.Denied,
    "limit": errors.Limit,
    "invalid": errors.Invalid,
    "unsupported": errors.Invalid,
}
# For errors from the RPC layer, which have no kind.
_KIND_OF_CODE = {
    "invalid_argument": "invalid",
    "unimplemented": "unsupported",
    "permission_denied": "denied",
    "unauthenticated": "denied",
}


class Retry(errors.Unavailable):
    """One attempt failed. The call must be resent unchanged."""

    leader = ""  # the address of the leader, if a follower has named it
    term = 0  # of that leader


class NoAnswer(Retry):
    """An attempt ran out of time."""


class Misconfigured(Retry):
    """An attempt failed in a way that waiting is unlikely to cure."""

    denied = False


class Standby(Misconfigured):
    """The database is a standby. The address is wrong, or a promotion is under way."""


class Installing(Retry):
    """Another transaction is installing the engine, so the address is right."""


class Superseded(Retry):
    """The client's service is gone, and one that was restored from it answers."""


class SessionLost(errors.HoldfastError):
    """The session has ended, along with its grants and queued requests."""

    kind = "session-lost"


def decode(address: Address, response: Response) -> Message:
    """Return the message of a successful response, or raise its error."""
    try:
        message = json.loads(response.body)
    except ValueError:
        message = None
    if not isinstance(message, dict):
        raise _foreign(address, response)
    if response.status == 200:
        return message
    info = _error_info(message)
    for name in ("kind", "outcome"):
        if value := response.headers.get(f"holdfast-error-{name}".encode()):
            info[name] = value.decode("latin-1")
    kind = info.get("kind") or _KIND_OF_CODE.get(str(message.get("code")))
    if not kind:
        raise _foreign(address, response)
    text = message.get("message", kind)
    info = {**info, "kind": kind, "message": text}
    raise error_of(address, info, names_holder=True)


def _error_info(body: Message) -> Message:
    match body:
        case {"details": [{"debug": dict(info)}, *_]}:
            return info
    return {}


def error_of(
    server: object, info: Message, names_holder: bool = False
) -> errors.HoldfastError:
    """Return the exception for the API's ErrorInfo.

    Only the message of a unary error names the lock's holder itself.
    """
    kind = info.get("kind", "internal")
    text = str(info.get("message", kind))
    if info.get("outcome") == "unknown" or kind in ("unavailable", "overloaded"):
        retry = Retry(f"{server}: {text}")
        retry.leader = info.get("leaderAddress", "")
        retry.term = int(info.get("term", 0))
        return retry
    if kind == "session-lost":
        return SessionLost(text)
    if kind == "closed":
        closed = errors.Closed(text, int(info.get("opensInMs", 0)) / 1000)
        closed.run = run_of(info["run"]) if "run" in info else None
        return closed
    error = _ERRORS.get(kind, errors.HoldfastError)(text)
    if isinstance(error, errors.Busy) and "holder" in info:
        error.holder = holder = holder_of(info["holder"])
        if not names_holder:
            error.args = (f"{text}; held by {holder.label!r} on {holder.host}",)
    elif isinstance(error, errors.Limit):
        error._lacks_room = info.get("quota") in ("sessions", "locks")
        error._limit_in_use = int(info.get("limitInUse", 0))
    elif kind not in _ERRORS:
        error.kind = kind
    return error


def _foreign(address: Address, response: Response) -> Retry:
    """Describe a response that comes from a proxy or another kind of server."""
    text = response.body[:120].decode(errors="replace").strip()
    answer = f"{address} answered HTTP {response.status} {text!r}"
    if response.status >= 500 or response.status in (408, 429):
        return Retry(answer)
    if "HTTPS" in text:
        return Misconfigured(f"{address} requires TLS: set HOLDFAST_CA or ssl")
    error = Misconfigured(f"{answer}: is it a Holdfast server?")
    error.denied = response.status in (401, 403)
    return error


def network_failure(address: Address, error: OSError) -> Retry:
    """Describe an attempt that got no response."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return Misconfigured(
            f"the certificate of {address} is not trusted ({error.verify_message}): "
            "check HOLDFAST_CA or ssl, and the address"
        )
    reason = str(getattr(error, "reason", ""))
    if "ALERT" in reason and ("CERTIFICATE" in reason or "UNKNOWN_CA" in reason):
        refusal = Misconfigured(
            f"{address} requires a client certificate that it trusts ({reason}): "
            "check HOLDFAST_CERT and HOLDFAST_KEY, or ssl"
        )
        refusal.denied = True
        return refusal
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return Misconfigured(
            f"{address} does not speak TLS: remove HOLDFAST_CA or ssl, and https"
        )
    if isinstance(error, NotHttp):
        return Misconfigured(f"{address}: {error}: is it a Holdfast server?")
    if isinstance(error, socket.gaierror) and error.errno != socket.EAI_AGAIN:
        return Misconfigured(f"{address}: the host is unknown ({error.strerror})")
    if isinstance(error, TimeoutError):
        return NoAnswer(f"{address} did not answer in time")
    if error.errno in (errno.ECONNREFUSED, errno.EHOSTUNREACH, errno.ENETUNREACH):
        return Retry(f"{address}: {os.strerror(error.errno)}")
    return Retry(f"{address}: {str(error) or 'the connection was reset'}")
