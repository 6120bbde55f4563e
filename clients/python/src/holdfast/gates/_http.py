"""The client side of an HTTP gate."""

import contextlib
import http.client
import json
import re
import ssl as _ssl
import time
import urllib.parse
from typing import Any

from .._grant import Member
from .._runtime.time import Duration, now, seconds
from ..errors import Invalid, OutcomeUnknown, Refused, Unavailable
from ._fence import Holder, token_of

_ARM_PATH = "/.well-known/fencing/arm"
_MAX_PROBLEM_BYTES = 64 << 10
_PAUSE_SECONDS = 0.2


class HttpGate:
    """Arms `holdfast gate http`, or the Go middleware, at a base URL.

    Send `grant.headers` with your own requests.

    Args:
        url: Such as "https://shop.example".
        ssl: TLS settings. Default: the system's trust store.
        audience: The name of a gate that requires signed tokens.
        timeout: How long arming waits for older requests to finish.
    """

    def __init__(
        self,
        url: str,
        *,
        ssl: _ssl.SSLContext | None = None,
        audience: str | None = None,
        timeout: Duration = 60,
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
        self._timeout = seconds("timeout", timeout, 0.001, 86400)

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens, and wait until their requests have finished."""
        give_up = now() + self._timeout
        while True:
            try:
                return self._arm_once(grant, max(give_up - now(), _PAUSE_SECONDS))
            except Refused as error:
                if error.kind != "undrained" or now() + _PAUSE_SECONDS >= give_up:
                    raise
            time.sleep(_PAUSE_SECONDS)

    @staticmethod
    def check(response: Any) -> None:
        """Raise if a response of requests, httpx or urllib is a gate's refusal."""
        if kind := response.headers.get("Fencing-Refused"):
            if kind == "unanswered":
                raise OutcomeUnknown("the server behind the gate did not answer")
            raise Refused(kind, "the request was not served")

    def _arm_once(self, grant: Holder, timeout: float) -> None:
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
            raise Unavailable(f"the gate at {place} is not armed: {error}") from error
        if kind := response.headers.get("Fencing-Refused"):
            raise Refused(kind, _detail(body))
        if response.status != 204:
            raise Unavailable(
                f"{place} answered HTTP {response.status}: is a gate served there?"
            )

    def _connection(self, timeout: float) -> http.client.HTTPConnection:
        host = self._url.netloc
        if self._url.scheme == "http":
            return http.client.HTTPConnection(host, timeout=timeout)
        return http.client.HTTPSConnection(host, timeout=timeout, context=self._context)


def _detail(body: bytes) -> str:
    try:
        return str(json.loads(body)["detail"])
    except (KeyError, TypeError, ValueError):
        return body[:200].decode(errors="replace")
