"""The gate for an S3 object."""

import contextlib
import secrets
import time
from typing import Any, NamedTuple

from botocore import exceptions
from botocore.exceptions import BotoCoreError, ClientError, ParamValidationError

from .._arming.attempt import Obstacle, Setback, by_kind
from .._runtime.values import check_str, describe
from ..errors import Invalid, OutcomeUnknown, Refused
from . import _record
from ._fence import (
    Holder,
    Policy,
    Token,
    attempt_of,
    content_bytes,
    noting_refusal,
    token_of,
)

_HEADER = "holdfast s3gate 1"
# Ends the name of the version that an unarmed write puts, as in the Go gate.
_AFTER_UNARMED = "-announced"
_ATTEMPTS = 10
_REMEMBERED_WRITES = 16
_MAX_OBJECT_BYTES = 64 << 20
_MAX_STORED_BYTES = 65 << 20  # arming adds marks to the largest object
_OUTAGE_STATUSES = (500, 502, 503, 504)
_KEPT_ATTRIBUTES = (
    "CacheControl",
    "ContentDisposition",
    "ContentLanguage",
    "ContentType",
    "Metadata",
)


class _Envelope(NamedTuple):
    """One version of the object."""

    lines: list[str]
    payload: bytes
    writes: list[str]  # the names of the latest writes, newest first
    put_arguments: dict[str, Any]  # for a put that replaces exactly this version


class _RefusedPerhapsWritten(Refused, OutcomeUnknown):
    """A refusal after too many writes to tell whether a copy of the put came first."""


class S3Gate:
    """Keeps the mark inside an object, and writes with conditional puts.

    `client` is a boto3 S3 client. Create the gate with `holdfast gate init
    --kind s3`. `slots` is the lock's number of permits, and `shared` lets shared
    holders write.
    """

    def __init__(
        self,
        client: Any,
        bucket: str,
        key: str,
        *,
        slots: int = 1,
        shared: bool = False,
    ) -> None:
        if not hasattr(client, "put_object") or not hasattr(client, "get_object"):
            raise Invalid(f"client is {describe(client)}: want boto3.client('s3')")
        check_str("bucket", bucket, 1, 2048)  # it may be an ARN
        check_str("key", key, 1, 1024)
        _support_if_match(client)
        self._client = client
        self._object = {"Bucket": bucket, "Key": key}
        self._name = f"s3://{bucket}/{key}"
        self._policy = Policy(slots, shared)

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens from now on."""
        with noting_refusal(grant), attempt_of(grant, self).reporting(_classify):
            self._step(token_of(grant), None)

    def write(self, grant: Holder, content: bytes | str) -> None:
        """Replace the payload."""
        token = token_of(grant)
        if isinstance(content, (str, bytes, bytearray, memoryview)):
            self._check_size(len(content))  # before it is copied
        with noting_refusal(grant):
            self._step(token, content_bytes(content))

    def read(self) -> bytes | None:
        """Return the payload, or None if there is none. It needs no token."""
        envelope = self._get()
        return envelope.payload if _record.values(envelope.lines, "payload") else None

    def _step(self, token: Token, payload: bytes | None) -> None:
        name = secrets.token_hex(16)
        envelope = self._get()
        may_have_landed = False
        is_buried = False
        for attempt in range(1, _ATTEMPTS + 1):
            try:
                body = self._successor(envelope, token, name, payload)
            except Refused as refusal:
                if not is_buried:
                    raise
                doubt = "it may have landed if a load balancer has sent the put twice"
                detail = f"{refusal.args[1]}; {doubt}"
                raise _RefusedPerhapsWritten(refusal.kind, detail) from None
            if body is None:
                return
            try:
                self._client.put_object(Body=body, **envelope.put_arguments)
                return
            except ParamValidationError:
                raise
            except (BotoCoreError, ClientError) as error:
                failure = error
            # A denial says nothing about an earlier put, which may still be in flight.
            denied = not may_have_landed and _was_refused(failure, 401, 403)
            may_have_landed = may_have_landed or not _was_refused(failure, 409, 412)
            # The client may have retried, so only the object shows what happened.
            time.sleep(0.05 * attempt)
            base = envelope.writes[0]
            try:
                envelope = self._get()
            except (BotoCoreError, ClientError, Refused):
                if payload is None and not may_have_landed:
                    raise
                # Even a refusal proves nothing: a load balancer may have sent it twice.
                may_have_landed = True
                break
            origins = [p.split()[0] for p in _record.values(envelope.lines, "payload")]
            if name in envelope.writes + origins:
                return
            if payload is not None and base not in envelope.writes:
                is_buried = True
            if may_have_landed and base not in envelope.writes:
                break  # too many writes have followed to tell
            if envelope.writes[0] == base and denied:
                raise failure
        if not may_have_landed and not is_buried:
            cause = f"other writers kept changing {self._name}"
            rejects_etag = envelope.writes[0] == base and _was_refused(failure, 412)
            if rejects_etag:
                cause = (
                    f"the store rejects If-Match with the current ETag of {self._name}"
                    ", and may not accept quoted ETags"
                )
            undrained = Refused("undrained", f"{cause}; nothing was written")
            undrained._is_final = rejects_etag
            raise undrained from failure
        raise OutcomeUnknown(
            f"the put of {self._name} may have taken effect: {failure}"
        ) from failure

    def _successor(
        self, envelope: _Envelope, token: Token, name: str, payload: bytes | None
    ) -> bytes | None:
        """Return the object's next version, or None if nothing has to change."""
        writing = payload is not None
        raised, lines = self._judge(envelope, token, writing)
        if not raised and not writing:
            return None
        return self._encode(envelope, lines, name, payload)

    def _encode(
        self, envelope: _Envelope, lines: list[str], name: str, payload: bytes | None
    ) -> bytes:
        """Return a version with the marks in `lines`, and a new payload or the old."""
        writing = payload is not None
        lines += [f"write {w}" for w in [name, *envelope.writes][:_REMEMBERED_WRITES]]
        if payload is None:
            lines += [f"payload {p}" for p in _record.values(envelope.lines, "payload")]
            payload = envelope.payload
        else:
            lines.append(f"payload {name} {len(payload)}")
        header = "\n".join(lines).encode() + b"\n\n"
        if writing:
            self._check_size(len(header) + len(payload))
        return header + payload

    def _judge(
        self, envelope: _Envelope, token: Token, writing: bool
    ) -> tuple[bool, list[str]]:
        """Do `_record.advance`. An unarmed write also makes lower tokens stale."""
        try:
            result = _record.advance(envelope.lines, self._policy, token, writing)
        except Refused as refusal:
            if refusal.kind == "unarmed":
                self._check_intent(token)
                with contextlib.suppress(BotoCoreError, ClientError, Refused):
                    self._announce(token)
            raise
        if envelope.writes[0].endswith(_AFTER_UNARMED):
            self._check_intent(token)
        return result

    def _announce(self, token: Token) -> None:
        """Store the intent, and a version that sends the next writer to it."""
        self._client.put_object(Body=token.text.encode(), **self._intent_of(token))
        for _ in range(_ATTEMPTS):
            envelope = self._get()
            if envelope.writes[0].endswith(_AFTER_UNARMED):
                return
            own = ("write ", "payload ")
            lines = [line for line in envelope.lines if not line.startswith(own)]
            name = secrets.token_hex(16) + _AFTER_UNARMED
            body = self._encode(envelope, lines, name, None)
            try:
                self._client.put_object(Body=body, **envelope.put_arguments)
                return
            except ClientError as error:
                if not _was_refused(error, 409, 412):
                    raise

    def _intent_of(self, token: Token) -> dict[str, str]:
        key = f"{self._object['Key']}.holdfast-intent-{token.slot}"
        return {**self._object, "Key": key}

    def _check_intent(self, token: Token) -> None:
        with contextlib.suppress(BotoCoreError, ClientError):  # the mark keeps it safe
            body = self._client.get_object(**self._intent_of(token))["Body"].read()
            _record.check_intent(body, token)

    def _check_size(self, size: int) -> None:
        if size > _MAX_OBJECT_BYTES:
            raise Invalid(f"{self._name} would exceed 64 MiB")

    def _get(self) -> _Envelope:
        no_gate = f"{self._name} is damaged or has no gate: see holdfast gate init"
        try:
            response = self._client.get_object(**self._object)
        except self._client.exceptions.NoSuchKey as error:
            raise Refused("bad-record", no_gate) from error
        if response.get("ContentLength", 0) > _MAX_STORED_BYTES:
            response["Body"].close()
            raise Refused("bad-record", f"{self._name} exceeds the gate's 64 MiB")
        header, _, payload = response["Body"].read().partition(b"\n\n")
        lines = header.decode(errors="replace").split("\n")
        writes = _record.values(lines, "write")
        sizes = [p.split(" ")[-1] for p in _record.values(lines, "payload")] or ["0"]
        if lines[0] != _HEADER or not writes or sizes != [str(len(payload))]:
            raise Refused("bad-record", no_gate)
        arguments = {k: response[k] for k in _KEPT_ATTRIBUTES if k in response}
        arguments.update(self._object, IfMatch=response["ETag"])
        return _Envelope(lines, payload, writes, arguments)


def _classify(error: Exception) -> Setback:
    """Arming keeps the payload, so it may be repeated after an unknown outcome."""
    if isinstance(error, Refused) and error._is_final:
        return Setback(error, None)
    cause = error.__cause__ if isinstance(error, OutcomeUnknown) else error
    if isinstance(cause, ClientError):
        status = cause.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
        is_outage = status in _OUTAGE_STATUSES
    else:
        network = (exceptions.ConnectionError, exceptions.HTTPClientError)
        is_tls = isinstance(cause, exceptions.SSLError)
        is_outage = isinstance(cause, network) and not is_tls
    return Setback(error, Obstacle.UNREACHABLE) if is_outage else by_kind(error)


def _was_refused(error: Exception, *statuses: int) -> bool:
    """Report whether a put was refused at the client's first attempt."""
    metadata = getattr(error, "response", None) or {}
    metadata = metadata.get("ResponseMetadata", {})
    refused = metadata.get("HTTPStatusCode") in statuses
    return refused and not metadata.get("RetryAttempts")


def _support_if_match(client: Any) -> None:
    """Teach older versions of boto3 the IfMatch parameter of put_object."""
    operation = client.meta.service_model.operation_model("PutObject")
    if "IfMatch" in operation.input_shape.members:
        return

    def take(params: dict[str, Any], context: dict[str, Any], **_: object) -> None:
        if "IfMatch" in params:
            context["holdfast_etag"] = params.pop("IfMatch")

    def send(params: dict[str, Any], context: dict[str, Any], **_: object) -> None:
        if "holdfast_etag" in context:
            params["headers"]["If-Match"] = context["holdfast_etag"]

    for event, hook in (("before-parameter-build", take), ("before-call", send)):
        client.meta.events.register(f"{event}.s3.PutObject", hook, f"holdfast-{event}")
