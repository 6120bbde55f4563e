"""The gate for Redis keys."""

import importlib.resources
import re
import secrets
from collections.abc import Sequence
from typing import Any

import redis

from .._arming.attempt import Obstacle, Setback, by_kind, pool_full
from ..errors import Invalid, OutcomeUnknown, Refused
from ._fence import (
    Holder,
    Policy,
    Token,
    attempt_of,
    check_lock,
    noting_refusal,
    parse_mark,
    raised_at,
    raised_by,
    token_of,
)

Word = str | bytes | int | float
Command = Sequence[Word]

_ATTEMPTS = 100
# redis-py also raises ConnectionError for wrong settings, which these texts exclude.
_OUTAGE = re.compile(r"Error \S+ (connecting|while)|Error while|Connection closed by")
_TLS_FAILURE = re.compile(r"\[SSL: (?!UNEXPECTED_EOF)")
_STEP = importlib.resources.files("holdfast.gates").joinpath("step.lua").read_text()
# The gates of all languages share step.lua, which runs the caller's commands with
# redis.pcall. This wrapper adds their replies to its result.
_SCRIPT = """#!lua
local server, replies = redis, {}
local redis = setmetatable({}, {__index = server})
function redis.pcall(...)
    replies[#replies + 1] = server.pcall(...)
    return replies[#replies]
end
local function step()
%s
end
local result = step()
if not result.err then
    result[3] = replies
end
return result
""" % _STEP.removeprefix("#!lua")


class RedisGate:
    """Runs commands in one script, if the mark is unchanged since its check.

    `client` is a `redis.Redis`. Create the gate with `holdfast gate init --kind
    redis`. `slots` is the lock's number of permits, and `shared` lets shared
    holders write.
    """

    def __init__(
        self, client: Any, lock: str, *, slots: int = 1, shared: bool = False
    ) -> None:
        if not isinstance(client, redis.Redis):
            raise Invalid(f"client is a {type(client).__name__}: want a redis.Redis")
        check_lock(lock)
        self._pool: Any = client.connection_pool
        self._lock = lock
        self._policy = Policy(slots, shared)
        tag = lock.replace("%", "%25").replace("{", "%7B").replace("}", "%7D")
        self._record = f"holdfast:gate:{{{tag}}}"

    def arm(self, grant: Holder) -> None:
        """Refuse older tokens from now on."""
        with noting_refusal(grant), attempt_of(grant, self).reporting(_classify):
            self._step(token_of(grant), ())

    def write(self, grant: Holder, *commands: Command) -> list[Any]:
        """Run commands such as `["INCRBY", "total", 42]`, without rollback.

        Return their replies, in the form that `Redis.eval` gives them.
        """
        valid = all(isinstance(c, (list, tuple)) and c for c in commands)
        if not commands or not valid:
            raise Invalid("want commands that are lists, such as ['INCR', 'total']")
        with noting_refusal(grant):
            return self._step(token_of(grant), commands)

    def _step(self, token: Token, commands: Sequence[Command]) -> list[Any]:
        # A raw connection bypasses the client's retries, which could write twice.
        try:
            connection = self._pool.get_connection()
        except TypeError:
            connection = self._pool.get_connection("EVAL")  # before redis-py 5.3
        try:
            keys = self._keys(connection, commands)
            words: list[Word] = []
            for command in commands:
                words += [len(command), *command]
            for _ in range(_ATTEMPTS):
                version, changes = self._judge(connection, token, bool(commands))
                step: list[Word] = [version, secrets.token_hex(16), len(changes) // 2]
                replies = _run_script(connection, keys, [*step, *changes, *words])
                if replies is not None:
                    return replies
            raise Refused("undrained", f"other writers keep changing {self._record}")
        except BaseException:
            connection.disconnect()  # it may have an unread reply
            raise
        finally:
            self._pool.release(connection)

    def _keys(self, connection: Any, commands: Sequence[Command]) -> list[Word]:
        """Return the keys that the script must declare."""
        own = [self._record, self._record + ":done"]
        keys: list[Word] = [*own]
        for number, command in enumerate(commands, 1):
            try:
                found = _ask(connection, "COMMAND", "GETKEYS", *command)
            except redis.ResponseError as error:
                raise Invalid(f"command {number} cannot be guarded: {error}") from error
            if any(_text(key) in own for key in found):
                raise Invalid(f"command {number} names the gate's own key")
            keys += found
        return keys

    def _judge(
        self, connection: Any, token: Token, writing: bool
    ) -> tuple[str, list[str]]:
        """Return the record's version, and the fields and values to store."""
        reply = _ask(connection, "HGETALL", self._record)
        pairs = reply.items() if isinstance(reply, dict) else zip(*[iter(reply)] * 2)
        record = {_text(field): _text(value) for field, value in pairs}
        if "version" not in record or record.get("lock") != self._lock:
            raise Refused(
                "bad-record",
                f"{self._record} is damaged or missing: see holdfast gate init",
            )
        field = f"mark {token.domain} {token.slot}"
        seen = parse_mark(record[field].split(" ")[0]) if field in record else None
        active = record.get("active", "")
        if not self._policy.judge(token, self._lock, active, seen, writing):
            return record["version"], []
        mark = f"{token.text} {raised_at()} {raised_by()}"
        return record["version"], ["active", token.domain, field, mark]


def _classify(error: Exception) -> Setback:
    """Arming writes no data, so it may be repeated after an unknown outcome."""
    cause = error.__cause__ if isinstance(error, OutcomeUnknown) else error
    if isinstance(cause, (redis.TimeoutError, redis.BusyLoadingError)):
        return Setback(error, Obstacle.UNREACHABLE)
    if isinstance(cause, redis.ConnectionError):
        text = str(cause)
        if text.startswith("Too many connections"):  # from a pool that has no queue
            return pool_full(error)
        is_full = text.startswith("max number of clients")
        if is_full or _OUTAGE.match(text) and not _TLS_FAILURE.search(text):
            return Setback(error, Obstacle.UNREACHABLE)
    return by_kind(error)


def _run_script(
    connection: Any, keys: list[Word], arguments: list[Word]
) -> list[Any] | None:
    """Return the commands' replies, or None if the record has changed."""
    try:
        connection.send_command("EVAL", _SCRIPT, len(keys), *keys, *arguments)
        reply = connection.read_response(disable_decoding=True)
    except (redis.ConnectionError, redis.TimeoutError) as error:
        raise OutcomeUnknown(f"Redis did not answer the write: {error}") from error
    except redis.ResponseError as error:
        if not str(error).startswith("TOOLONG "):
            raise
        cause = str(error).removeprefix("TOOLONG ")
        raise Invalid(f"nothing was written: {cause}: split it") from error
    if failure := _text(reply[1]):
        count, cause = failure.split(" ", 1)
        raise OutcomeUnknown(f"{count} commands took effect, then one failed: {cause}")
    if _text(reply[0]) != "ran":
        return None
    return [_decode(connection, value) for value in reply[2]]


def _decode(connection: Any, value: Any) -> Any:
    """Follow the client's `decode_responses`, but never fail after a write."""
    if isinstance(value, list):
        return [_decode(connection, item) for item in value]
    try:
        return connection.encoder.decode(value)
    except UnicodeDecodeError:
        return value


def _ask(connection: Any, *words: Word) -> Any:
    connection.send_command(*words)
    return connection.read_response()


def _text(value: bytes | str) -> str:
    return value.decode(errors="replace") if isinstance(value, bytes) else value
