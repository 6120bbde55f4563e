"""Executes commands through an asyncio library."""

import abc
import asyncio
import contextlib
from contextlib import AbstractAsyncContextManager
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
    async def open(self, name: str) -> None: ...

    @abc.abstractmethod
    def connect(self) -> AbstractAsyncContextManager[Any]:
        """Lend a connection or a session."""

    @abc.abstractmethod
    def transaction(self, connection: Any) -> AbstractAsyncContextManager[Any]: ...

    def savepoint(self, connection: Any) -> AbstractAsyncContextManager[Any]:
        return self.transaction(connection)

    @abc.abstractmethod
    async def insert(self, connection: Any, table: str, key: str) -> None: ...

    @abc.abstractmethod
    async def execute(self, connection: Any, sql: str) -> None: ...

    @abc.abstractmethod
    async def close(self) -> None: ...

    async def misuse(self, gate: PostgresGate, grant: holdfast.Grant) -> Any:
        """Give the gate something that has no transaction, and return it."""
        async with gate.fenced(self.source, grant):
            return self.source


class Runner:
    def __init__(self, row: type[Database]) -> None:
        self._row = row
        self._client = holdfast.Client(ttl=60)
        self._databases: dict[str, Database] = {}
        self._grants: dict[str, holdfast.Grant] = {}

    async def handle(self, command: Message) -> Message:
        lock = command["lock"]
        if command["do"] == "acquire":
            self._grants[lock] = await self._client.acquire_async(lock)
            return {"token": self._grants[lock].token}
        if command["do"] == "release":
            await self._grants.pop(lock).release_async()
            return {}
        name = command["database"]
        if name not in self._databases:
            self._databases[name] = self._row()
            await self._databases[name].open(name)
        self._database = self._databases[name]
        self._gate = PostgresGate(self._database.source, idle=protocol.idle_of(command))
        await self._use_gate(command["do"], lock, command.get("steps", []))
        return {}

    async def close(self) -> None:
        for database in self._databases.values():
            await database.close()

    async def _use_gate(self, action: str, lock: str, steps: list[Message]) -> None:
        database, gate = self._database, self._gate
        if action == "arm":
            await gate.arm_async(self._grants[lock])
        elif action == "no-transaction":
            await self._run(await database.misuse(gate, self._grants[lock]), steps)
        elif action == "block":
            async with database.connect() as connection:
                async with gate.fenced(connection, self._grants[lock]):
                    await self._run(connection, steps)
        elif action == "lock-inside":
            async with database.connect() as connection:
                async with database.transaction(connection):
                    await database.insert(connection, "plain", "outer")
                    async with self._client.lock(lock, arm=[gate]) as grant:
                        async with gate.fenced(connection, grant):
                            await self._run(connection, steps)
        else:
            raise NotImplementedError(action)

    async def _run(self, connection: Any, steps: list[Message]) -> None:
        for step in steps:
            match step["do"]:
                case "write":
                    await self._database.insert(connection, step["table"], step["id"])
                case "sql":
                    await self._database.execute(connection, step["text"])
                case "pause":
                    await asyncio.to_thread(protocol.pause)
                case "fail":
                    raise protocol.ApplicationError()
                case "try":
                    with contextlib.suppress(Exception):
                        await self._run(connection, step["steps"])
                case "savepoint":
                    async with self._database.savepoint(connection):
                        await self._run(connection, step["steps"])
                case "carry":
                    await self._gate.carry_async(connection, self._grants[step["lock"]])
                case other:
                    raise NotImplementedError(other)


async def serve(row: type[Database]) -> None:
    runner = Runner(row)
    while command := await asyncio.to_thread(protocol.read):
        try:
            protocol.write(await runner.handle(command))
        except Exception as error:
            protocol.write(protocol.describe(error))
    await runner.close()
