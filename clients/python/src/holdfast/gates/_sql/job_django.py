"""Joins the connections of Django that a job's thread uses."""

import contextlib
import importlib
from typing import Any

from . import blocking, joins
from .adapter import Status
from .connections import already_in_transaction
from .django import unwrap

_scopes: list["DjangoScope"] = []


class DjangoScope:
    """Covers every alias of one database, in the thread that enters it."""

    def __init__(self, run: joins.Run, connection: Any) -> None:
        self.run = run
        self._all = importlib.import_module("django.db").connections
        self._given = unwrap(connection)
        self._thread = self._all["default"]  # each thread has its own
        self.wrappers = {self._given, *filter(self.covers, self._all.all(True))}

    def covers(self, wrapper: Any) -> bool:
        """Report whether a connection that the calling thread uses is the job's."""
        in_thread = wrapper is self._given or self._all["default"] is self._thread
        return in_thread and _address(wrapper) == _address(self._given)

    async def enter(self) -> None:
        signals = importlib.import_module("django.db.backends.signals")
        signals.connection_created.connect(_on_connect)
        _scopes.append(self)
        for wrapper in list(self.wrappers):
            if wrapper is self._given or wrapper.connection is not None:
                adapter = self.run.dialect.django(wrapper)
                if adapter.in_transaction():
                    raise already_in_transaction(adapter)
                with wrapper.wrap_database_errors:
                    await self.run.join(await adapter.driver())

    async def exit(self) -> None:
        _scopes.remove(self)
        for wrapper in self.wrappers:
            joined = joins.find(wrapper.connection)
            if joined and self.run in joined.runs:
                await joined.finish(self.run)
            adapter = self.run.dialect.driver(wrapper.connection)
            if adapter and adapter.status() is Status.LOST:
                _close(wrapper)
        for wrapper in self.wrappers:
            if self.run.connections() and getattr(wrapper, "pool", None):
                await self._leave_in(wrapper.pool)

    async def _leave_in(self, pool: Any) -> None:
        """Find the connections that the job has returned to a pool, which is FIFO."""
        with contextlib.suppress(Exception):  # other threads have taken the rest
            for _ in range(pool.get_stats()["pool_available"]):
                with pool.connection(timeout=0.1) as driver:
                    if joined := joins.find(driver):
                        await joined.leave(lambda run: run.ended)
        if self.run.connections():
            self.run.lost_connection = True  # unknown, so check the token


def _address(wrapper: Any) -> list[str]:
    settings = wrapper.settings_dict
    parts = [settings[name] for name in ("HOST", "PORT", "NAME")]
    return [wrapper.vendor, *map(str, parts), str(settings["OPTIONS"].get("service"))]


def _on_connect(connection: Any, **_: Any) -> None:
    scopes = [scope for scope in list(_scopes) if scope.covers(connection)]
    runs = [scope.run for scope in scopes]
    try:
        # Django has no hook for the return to its pool, so the next user leaves.
        joined = joins.find(connection.connection)
        if joined and not blocking.run(joined.leave(lambda run: run not in runs)):
            _close(connection)
            connection.connect()
        for scope in scopes:
            scope.wrappers.add(connection)
            blocking.run(scope.run.join(connection.connection))
    except BaseException:
        _close(connection)  # or the next statement would use it, unfenced
        raise


def _close(wrapper: Any) -> None:
    with contextlib.suppress(Exception):  # some drivers object to a second close
        wrapper.close()
