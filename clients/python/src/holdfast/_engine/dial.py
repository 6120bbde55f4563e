"""Finds the primary among an address's hosts, and connects to it. This blocks."""

import _socket
import contextlib
import encodings.idna  # noqa: F401 (a fork must not find the resolver importing it)
import json
import re
from collections import deque

from .._config.postgres import PostgresAddress
from .._rpc.replies import Misconfigured, NoAnswer, Retry, Standby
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
    'read_only_by', CASE WHEN current_setting('default_transaction_read_only')::boolean
        THEN (SELECT source FROM pg_settings
            WHERE name = 'default_transaction_read_only') END)::text
    FROM pg_stat_get_activity(pg_backend_pid())"""
# The sources of a setting that concern only one role or address.
_OWN_SOURCES = ("user", "database user", "client")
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
        self._outage_password: str | None = None  # of the last dial, if that may recur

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
        # Reusing it spares a store of secrets the many attempts of an outage.
        kept, self._outage_password = self._outage_password, None
        try:
            password = self._current_password() if kept is None else kept
            result = self._dial_all(password, timeout)
            if isinstance(result, Misconfigured) and result.denied:
                refused, password = password, self._current_password()
                if password != refused:
                    result = self._dial_all(password, timeout)
        except Retry as error:
            return error
        if isinstance(result, Standby) or type(result) in (Retry, NoAnswer):
            self._outage_password = password
        return result

    def _current_password(self) -> str:
        if self._address.password is None:
            return ""
        try:
            password: object = self._address.password()
        except Exception as error:  # its store may be down for a moment
            cause = f"{type(error).__name__}: {error}"
            raise Retry(f"{self._address}: the password function raised {cause}")
        if not isinstance(password, str) or re.search("[\0\ud800-\udfff]", password):
            raise Misconfigured(
                f"{self._address}: the password function returned an unusable "
                f"{type(password).__name__}: want a str of valid text"
            )
        return password

    def _dial_all(self, password: str, timeout: float) -> Connection | Retry:
        targets, failures = self._resolve()
        targets.sort(key=lambda each: (each == self._silent, each != self._primary))
        timeout = max(timeout, _MIN_LOGIN_SECONDS)
        is_only = len(targets) == 1
        if is_only:  # otherwise a silent host could use up the lease
            timeout = max(timeout, int(self._address.get("connect_timeout") or 0))
        found: list[Connection] = []
        for target in targets:
            try:
                found.append(self._connect(target, password, is_only, now() + timeout))
                if not found[-1].is_read_only:
                    break
            except TimeoutError:
                failures.append(NoAnswer(f"{self._address} did not answer in time"))
            except Failure as failure:
                failures.append(errors.of_login(self._address, failure))
            except Misconfigured as error:
                failures.append(error)
        return self._select(found) if found else min(failures, key=_rank)

    def _select(self, found: list[Connection]) -> Connection:
        """Keep a connection that can write, or else the first, and close the others.

        A former primary may have been made read-only for this role alone.
        """
        selected = min(found, key=lambda each: each.is_read_only)
        for connection in found:
            if connection is not selected:
                connection.link.close()
        self._primary, self._silent = selected.target, None
        return selected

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

    def _connect(
        self, target: _Target, password: str, is_only: bool, deadline: float
    ) -> Connection:
        connection = Connection(self._driver(self._conninfo(target, password)))
        try:
            connection.wait(deadline)
            server = json.loads(connection.execute(_DESCRIBE, deadline))
            if server["version"] < _OLDEST_VERSION:
                raise Misconfigured(
                    f"{self._address} has version {server['version']}: "
                    f"want {_OLDEST_VERSION} or later"
                )
            if server["is_standby"]:
                raise errors.standby(self._address)
            # A role that only inspects locks may be read-only on the primary. A server
            # that is so for everyone may have been replaced by another of the hosts.
            connection.is_read_only = server["read_only_by"] is not None
            if server["read_only_by"] not in (None, *_OWN_SOURCES) and not is_only:
                raise errors.read_only(self._address)
            if server["pid"] == connection.link.process_id():  # a pooler invents one
                connection.backend = server["backend"]
            self._end_abandoned(connection, deadline)
            connection.configure(self._address.server_settings, self._channel, deadline)
        except BaseException:
            connection.link.close()
            raise
        connection.target = target
        return connection

    def _end_abandoned(self, connection: Connection, deadline: float) -> None:
        backends = [self._abandoned.pop() for _ in range(len(self._abandoned))]
        if backends:
            sql = f"{_TERMINATE} ({', '.join(map(literal, backends))})"
            with contextlib.suppress(Failure):  # the role may lack the right
                connection.execute(sql, deadline)

    def _conninfo(self, target: _Target, password: str) -> str:
        keywords = self._address.keywords | target | {"client_encoding": "UTF8"}
        if password:
            keywords["password"] = password
        own_name = keywords.get("application_name", "")
        keywords["application_name"] = f"{_APPLICATION_NAME} {own_name}".strip()
        return " ".join(
            "{}='{}'".format(key, re.sub(r"['\\]", r"\\\g<0>", value))
            for key, value in keywords.items()
        )


def _rank(error: Retry) -> int:
    """Order the servers' errors. Beside a standby, the primary may yet come back."""
    if isinstance(error, Standby):
        return 3
    if isinstance(error, errors.ReadOnly):
        return 2
    return 0 if isinstance(error, Misconfigured) else 1
