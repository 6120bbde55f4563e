"""Finds the primary among an address's hosts, and connects to it. This blocks."""

import _socket
import contextlib
import encodings.idna  # noqa: F401 (a fork must not find the resolver importing it)
import json
import re
from collections import deque

from .._config.postgres import PostgresAddress
from .._rpc.replies import Misconfigured, NoAnswer, Retry
from .._runtime.time import now
from . import errors
from .connection import Connection, literal
from .drivers import Failure, Link

# By this name, `holdfast run --fence` tells these connections from unfenced writers.
_APPLICATION_NAME = "holdfast engine"
_MIN_LOGIN_SECONDS = 2.0
_MAX_ABANDONED = 16
_OLDEST_VERSION = 13
_BACKEND = "pid || '/' || extract(epoch FROM backend_start)"
_DESCRIBE = f"""SET LOCAL statement_timeout = 0; SELECT json_build_object(
    'pid', pid, 'backend', coalesce({_BACKEND}, 'hidden'),
    'version', current_setting('server_version_num')::int / 10000,
    'is_standby', pg_is_in_recovery(),
    'is_read_only', current_setting('transaction_read_only')::boolean)::text
    FROM pg_stat_get_activity(pg_backend_pid())"""
_TERMINATE = f"""SELECT count(pg_terminate_backend(pid))::text FROM pg_stat_activity
    WHERE {_BACKEND} IN """

_Target = dict[str, str]  # the keywords that select one server


class Dialer:
    """Opens one connection at a time."""

    def __init__(
        self, driver: type[Link], address: PostgresAddress, channel: str
    ) -> None:
        self._driver = driver
        self._address = address
        self._channel = channel
        self._primary: _Target | None = None  # is tried first
        self._silent: _Target | None = None  # is tried last
        self._abandoned: deque[str] = deque(maxlen=_MAX_ABANDONED)

    def abandon(self, connection: Connection) -> None:
        """Have the next login end the session of a connection that has timed out.

        A session that waits for a standby does not notice that its client has gone, so
        the retries would use up the server's connections.
        """
        self._silent = connection.target
        if connection.backend:
            self._abandoned.append(connection.backend)

    def dial(self, timeout: float) -> Connection | Retry:
        """Return a connection, or why there is none. `timeout` is for each server."""
        targets, failures = self._resolve()
        targets.sort(key=lambda each: (each == self._silent, each != self._primary))
        timeout = max(timeout, _MIN_LOGIN_SECONDS)
        is_only = len(targets) == 1
        if is_only:  # otherwise a silent host could use up the lease
            timeout = max(timeout, int(self._address.get("connect_timeout") or 0))
        for target in targets:
            try:
                return self._connect(target, is_only, now() + timeout)
            except TimeoutError:
                failures.append(NoAnswer(f"{self._address} did not answer in time"))
            except Failure as failure:
                failures.append(errors.of_login(self._address, failure))
            except Misconfigured as error:
                failures.append(error)
        return min(failures, key=_rank)

    def _resolve(self) -> tuple[list[_Target], list[Retry]]:
        """List the servers. libpq would keep the GIL while it resolves a name."""
        address = self._address
        hosts, ports = address.get("host").split(","), address.get("port").split(",")
        if len(ports) == 1:
            ports *= len(hosts)
        is_for_libpq = address.get("service") or address.get("hostaddr")
        if is_for_libpq or len(ports) != len(hosts):
            return [{"target_session_attrs": "read-write"}], []
        targets: list[_Target] = []
        failures: list[Retry] = []
        for host, port in zip(hosts, ports):
            target = {"host": host, "port": port}
            if host[:1] in ("", "/", "@"):  # a Unix socket
                targets.append(target)
                continue
            try:
                found = _socket.getaddrinfo(host, None, 0, _socket.SOCK_STREAM)
            except (OSError, UnicodeError) as error:
                # The name of a container is unknown while it restarts.
                failures.append(Retry(f"{address}: the host is unknown ({error})"))
            else:
                ips = dict.fromkeys(str(entry[4][0]) for entry in found)
                targets += [target | {"hostaddr": ip} for ip in ips]
        return targets, failures

    def _connect(self, target: _Target, is_only: bool, deadline: float) -> Connection:
        connection = Connection(self._driver(self._conninfo(target)))
        try:
            connection.wait(deadline)
            server = json.loads(connection.execute(_DESCRIBE, deadline))
            if server["version"] < _OLDEST_VERSION:
                raise Misconfigured(
                    f"{self._address} has version {server['version']}: "
                    f"want {_OLDEST_VERSION} or later"
                )
            # A role that only inspects locks may be read-only on the primary.
            if server["is_standby"] or (server["is_read_only"] and not is_only):
                raise Misconfigured(f"{self._address}: {errors.READ_ONLY}")
            if server["pid"] == connection.link.process_id():  # a pooler invents one
                connection.backend = server["backend"]
            self._end_abandoned(connection, deadline)
            connection.configure(self._address.server_settings, self._channel, deadline)
        except BaseException:
            connection.link.close()
            raise
        connection.target = self._primary = target
        self._silent = None
        return connection

    def _end_abandoned(self, connection: Connection, deadline: float) -> None:
        backends = [self._abandoned.pop() for _ in range(len(self._abandoned))]
        if backends:
            sql = f"{_TERMINATE} ({', '.join(map(literal, backends))})"
            with contextlib.suppress(Failure):  # the role may lack the right
                connection.execute(sql, deadline)

    def _conninfo(self, target: _Target) -> str:
        keywords = self._address.keywords | target | {"client_encoding": "UTF8"}
        own_name = keywords.get("application_name", "")
        keywords["application_name"] = f"{_APPLICATION_NAME} {own_name}".strip()
        return " ".join(
            "{}='{}'".format(key, re.sub(r"['\\]", r"\\\g<0>", value))
            for key, value in keywords.items()
        )


def _rank(error: Retry) -> int:
    """Order the servers' errors. Beside a standby, the primary may yet come back."""
    if not isinstance(error, Misconfigured):
        return 1
    return 2 if str(error).endswith(errors.READ_ONLY) else 0
