"""The client side of an HTTP gate."""

import contextlib
import http.client
import json
import re
import ssl as _ssl
import time
import urllib.parse
from collections.abc import Iterator
from typing import Any

from .._grant import ArmingWait, Member
from .._runtime.time import Duration, now, seconds
from ..errors import Invalid, OutcomeUnknown, Refused, Unavailable
from ._fence import Holder, token_of
from ._retry import DEFAULT_SECONDS, Retry

_ARM_PATH = "/.well-known/fencing/arm"
_MAX_PROBLEM_BYTES = 64 << 10
_PAUSE_SECONDS = 0.2
# A load balancer sends these while the gate is down.
_GATEWAY_STATUSES = (502, 503, 504)


class HttpGate:
    """Arms `holdfast gate http`, or the Go middleware, at a base URL.

    Send `grant.headers` with your own requests.

    Args:
        url: Such as "https://shop.example".
        ssl: TLS settings. Default: the system's trust store.
        audience: The name of a gate that requires signed tokens.
        timeout: The longest time for arming. Default: a minute, or the acquire's
            explicit wait if that is longer.
    """

    def __init__(
        self,
        url: str,
        *,
        ssl: _ssl.SSLContext | None = None,
        audience: str | None = None,
        timeout: Duration | None = None,
    ) -> None:
        try:
            if not re.fullmatch(r"(?i)https?://[^/:][!-~]*", url):
                raise ValueError
            self._url = urllib.parse.urlsplit(url)
            if re.search("[?#]", url) or "@" in self._url.netloc or self._url.port == 0:
                raise ValueError
        except (TypeError, ValueError):
            raise Invalid(
                "url is invalid: want http://HOST or https://HOST, with an optional "
                "port and path, and no credentials or query"
            ) from None
        if ssl is not None and self._url.scheme != "https":
            raise Invalid("ssl requires an https URL")
        self._context = ssl
        self._audience = audience
        self._timeout = (
            None if timeout is None else seconds("timeout", timeout, 0.001, 86400)
        )

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens, and wait until their requests have finished.

        An acquire that waits for its lock also retries a gate that is unreachable.
        """
        wait = self._wait_of(grant)
        remaining = wait.attempts if wait else None
        attempts = remaining or self._attempts(grant, wait)
        for error in attempts:
            if wait and wait.in_executor and isinstance(error, Unavailable):
                wait.attempts = attempts
                wait.retry_after = error
                raise error
            time.sleep(_PAUSE_SECONDS)

    @staticmethod
    def check(response: Any) -> None:
        """Raise if a response of requests, httpx or urllib is a gate's refusal."""
        if kind := response.headers.get("Fencing-Refused"):
            if kind == "unanswered":
                raise OutcomeUnknown("the server behind the gate did not answer")
            raise Refused(kind, "the request was not served")

    def _wait_of(self, grant: Holder) -> ArmingWait | None:
        """Return the wait of the acquire, if it calls `arm` itself.

        An application's wrapper may have a fallback, so it gets an error at once.
        """
        wait = grant._arming_wait if isinstance(grant, Member) else None
        is_overridden = type(self).arm is not HttpGate.arm
        return wait if wait and wait.gate is self and not is_overridden else None

    def _attempts(self, grant: Holder, wait: ArmingWait | None) -> Iterator[Exception]:
        """Yield the error of each attempt that will be retried, and raise any other."""
        began = now()
        retry = Retry(began, wait.until if wait else began, self._timeout)
        longest = self._timeout or DEFAULT_SECONDS
        limit = longest
        while error := self._arm_once(grant, max(limit, _PAUSE_SECONDS)):
            left = retry.deadline(isinstance(error, Refused), began) - now()
            if left <= _PAUSE_SECONDS or wait and wait.is_interrupted():
                raise error
            yield error
            began = now()
            limit = min(left - _PAUSE_SECONDS, longest)

    def _arm_once(self, grant: Holder, timeout: float) -> Refused | Unavailable | None:
        """Return an error that a later attempt may overcome, and raise any other."""
        token = token_of(grant)
        text = token.text
        if self._audience is not None:
            if not isinstance(grant, Member):
                raise Invalid("a gate with an audience needs the grant, to sign it")
            text = grant.sign(self._audience)
        # The gate gives up first, so that its answer names the blocker.
        query = {"lock": token.lock, "wait": f"{round(800 * timeout)}ms"}
        path = self._url.path.rstrip("/") + _ARM_PATH
        place = f"{self._url.scheme}://{self._url.netloc}{path}"
        try:
            with contextlib.closing(self._connection(timeout)) as connection:
                target = f"{path}?{urllib.parse.urlencode(query)}"
                connection.request("POST", target, headers={"Fencing-Token": text})
                response = connection.getresponse()
                body = response.read(_MAX_PROBLEM_BYTES)
        except (OSError, http.client.HTTPException) as error:
            failure = Unavailable(f"the gate at {place} is not armed: {error}")
            failure.__cause__ = error
            if _is_network_failure(error):
                return failure
            raise failure
        if kind := response.headers.get("Fencing-Refused"):
            if kind == "undrained":
                return Refused(kind, _detail(body))
            raise Refused(kind, _detail(body))
        if response.status == 204:
            return None
        message = f"{place} answered HTTP {response.status}: is a gate served there?"
        if response.status in _GATEWAY_STATUSES:
            return Unavailable(message)
        raise Unavailable(message)

    def _connection(self, timeout: float) -> http.client.HTTPConnection:
        host = self._url.netloc
        if self._url.scheme == "http":
            return http.client.HTTPConnection(host, timeout=timeout)
        return http.client.HTTPSConnection(host, timeout=timeout, context=self._context)


def _is_network_failure(error: Exception) -> bool:
    """Report whether a restart of the gate explains the error."""
    if isinstance(error, _ssl.SSLError):
        return isinstance(error, _ssl.SSLEOFError | _ssl.SSLZeroReturnError)
    return isinstance(error, OSError | http.client.IncompleteRead)


def _detail(body: bytes) -> str:
    try:
        return str(json.loads(body)["detail"])
    except (KeyError, TypeError, ValueError):
        return body[:200].decode(errors="replace")
