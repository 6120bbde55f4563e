"""Executes commands through a blocking library."""

import abc
import contextlib
from contextlib import AbstractContextManager
from typing import Any

import protocol
from protocol import Message

import holdfast
from holdfast.gates import PostgresGate


class Database(abc.ABC):
    """One database, as a program of the row's library uses it."""

    # The gate's first argument.
    source: Any

    @abc.abstractmethod
    def __init__(self, name: str) -> None: ...

    @abc.abstractmethod
    def connect(self) -> AbstractContextManager[Any]:
        """Lend a connection or a session."""

    @abc.abstractmethod
    def transaction(self, connection: Any) -> AbstractContextManager[Any]: ...

    def savepoint(self, connection: Any) -> AbstractContextManager[Any]:
        return self.transaction(connection)

    @abc.abstractmethod
    def insert(self, connection: Any, table: str, key: str) -> None: ...

    @abc.abstractmethod
    def execute(self, connection: Any, sql: str) -> None: ...

    def misuse(self, gate: PostgresGate, grant: holdfast.Grant) -> Any:
        """Give the gate something that has no transaction, and return it."""
        with gate.fenced(self.source, grant):
            return self.source


class Runner:
    def __init__(self, row: type[Database]) -> None:
        self._row = row
        self._client = holdfast.Client(ttl=60)
        self._databases: dict[str, Database] = {}
        self._grants: dict[str, holdfast.Grant] = {}

    def handle(self, command: Message) -> Message:
        lock = command["lock"]
        if command["do"] == "acquire":
            self._grants[lock] = self._client.acquire(lock)
            return {"token": self._grants[lock].token}
        if command["do"] == "release":
            self._grants.pop(lock).release()
            return {}
        name = command["database"]
        if name not in self._databases:
            self._databases[name] = self._row(name)
        self._database = self._databases[name]
        self._gate = PostgresGate(self._database.source, idle=protocol.idle_of(command))
        self._use_gate(command["do"], lock, command.get("steps", []))
        return {}

    def _use_gate(self, action: str, lock: str, steps: list[Message]) -> None:
        database, gate = self._database, self._gate
        if action == "arm":
            gate.arm(self._grants[lock])
        elif action == "no-transaction":
            self._run(database.misuse(gate, self._grants[lock]), steps)
        elif action == "block":
            with database.connect() as connection:
                with gate.fenced(connection, self._grants[lock]):
                    self._run(connection, steps)
        elif action == "lock-inside":
            with database.connect() as connection, database.transaction(connection):
                database.insert(connection, "plain", "outer")
                with self._client.lock(lock, arm=[gate]) as grant:
                    with gate.fenced(connection, grant):
                        self._run(connection, steps)
        else:
            raise NotImplementedError(action)

    def _run(self, connection: Any, steps: list[Message]) -> None:
        for step in steps:
            match step["do"]:
                case "write":
                    self._database.insert(connection, step["table"], step["id"])
                case "sql":
                    self._database.execute(connection, step["text"])
                case "pause":
                    protocol.pause()
                case "fail":
                    raise protocol.ApplicationError()
                case "try":
                    with contextlib.suppress(Exception):
                        self._run(connection, step["steps"])
                case "savepoint":
                    with self._database.savepoint(connection):
                        self._run(connection, step["steps"])
                case "carry":
                    self._gate.carry(connection, self._grants[step["lock"]])
                case other:
                    raise NotImplementedError(other)


def serve(row: type[Database]) -> None:
    runner = Runner(row)
    while command := protocol.read():
        try:
            protocol.write(runner.handle(command))
        except Exception as error:
            protocol.write(protocol.describe(error))
