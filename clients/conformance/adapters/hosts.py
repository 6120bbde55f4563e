"""Run many hosts, each with its own Python client. See hosts_test.go.

Usage: hosts.py sync|async
"""

import asyncio
import concurrent.futures
import functools
import json
import sys
import threading
from collections.abc import Callable
from typing import Any

from psycopg_pool import AsyncConnectionPool, ConnectionPool
from sqlalchemy import Engine, create_engine

import holdfast
from holdfast.gates import HttpGate, MySQLGate, PostgresGate

Message = dict[str, Any]

KEY = "monday"
HOUR = 3600
POOL: dict[str, Any] = {"min_size": 2, "timeout": HOUR, "open": False}

output_lock = threading.Lock()


def emit(event: str, id: int, error: Exception | None = None) -> None:
    message: Message = {"event": event, "id": id}
    if error:
        message.update(error=type(error).__name__, message=str(error))
    with output_lock:
        print(json.dumps(message), flush=True)


def wait_of(command: Message) -> float | None:
    return command["waitMs"] / 1000 if "waitMs" in command else None


@functools.cache
def mysql_engine(url: str) -> Engine:
    """Return the pool of a MySQL URL, which both APIs use with a blocking driver."""
    url = url.replace("mysql:", "mysql+pymysql:", 1)
    return create_engine(url, pool_size=2, max_overflow=0, pool_timeout=HOUR)


class Host:
    """One client and its gate."""

    def __init__(self, command: Message, pool: Any) -> None:
        self.id: int = command["id"]
        self.locks: list[str] = command["locks"]
        self.lock = self.locks[0]
        self.client = holdfast.Client(
            command["servers"], ttl=command["ttlMs"] / 1000, label=command["label"]
        )
        self.gates: list[Any] = []
        if pool:
            self.gates.append(PostgresGate(pool))
        elif command.get("gate", "").startswith("mysql"):
            self.gates.append(MySQLGate(mysql_engine(command["gate"])))
        elif "gate" in command:
            self.gates.append(HttpGate(command["gate"]))

    def block(self, call: str, wait: float | None) -> Any:
        if call == "set":
            return self.client.lock_all(self.locks, wait=wait, arm=self.gates)
        period = HOUR if call == "once-per" else None
        return self.client.lock(self.lock, wait=wait, once_per=period, arm=self.gates)

    def work(self, _: object) -> None:
        emit("worked", self.id)

    async def work_async(self, held: object) -> None:
        self.work(held)

    def call(self, call: str, wait: float | None) -> None:
        emit("calling", self.id)
        ran = True
        try:
            if call == "job":
                ran = self.client.run_once_for(
                    self.lock, KEY, self.work, wait=wait, arm=self.gates
                )
            elif call == "election":
                self.client.lead(self.lock, self.work, arm=self.gates)
            else:
                with self.block(call, wait) as held:
                    self.work(held)
        except Exception as error:
            emit("returned", self.id, error)
        else:
            emit("returned" if ran else "skipped", self.id)

    async def call_async(self, call: str, wait: float | None) -> None:
        emit("calling", self.id)
        ran = True
        try:
            if call == "job":
                ran = await self.client.run_once_for_async(
                    self.lock, KEY, self.work_async, wait=wait, arm=self.gates
                )
            elif call == "election":
                await self.client.lead_async(self.lock, self.work_async, arm=self.gates)
            else:
                async with self.block(call, wait) as held:
                    self.work(held)
        except Exception as error:
            emit("returned", self.id, error)
        else:
            emit("returned" if ran else "skipped", self.id)


def serve() -> None:
    """Run each call and query in a thread."""
    hosts: dict[int, Host] = {}
    pools: dict[str, ConnectionPool] = {}

    def start(function: Callable[..., None], *args: object) -> None:
        threading.Thread(target=function, args=args, daemon=True).start()

    def query(pool: ConnectionPool, sql: str) -> None:
        with pool.connection() as connection:
            connection.execute(sql.encode())

    for line in sys.stdin:
        command = json.loads(line)
        op, id, url = command["op"], command["id"], command.get("gate", "")
        if url.startswith("postgres") and url not in pools:
            pools[url] = ConnectionPool(url, **POOL)
            pools[url].open()
        if op == "open":
            hosts[id] = Host(command, pools.get(url))
            emit("opened", id)
        elif op == "call":
            start(hosts[id].call, command["call"], wait_of(command))
        else:
            start(query, pools[url], command["sql"])


async def serve_async() -> None:
    """Run each call and query in a task."""
    hosts: dict[int, Host] = {}
    pools: dict[str, AsyncConnectionPool] = {}
    loop = asyncio.get_running_loop()
    # Each real host would have an executor to itself.
    loop.set_default_executor(concurrent.futures.ThreadPoolExecutor(100))

    async def query(pool: AsyncConnectionPool, sql: str) -> None:
        async with pool.connection() as connection:
            await connection.execute(sql.encode())

    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            command = json.loads(line)
            op, id, url = command["op"], command["id"], command.get("gate", "")
            if url.startswith("postgres") and url not in pools:
                pools[url] = AsyncConnectionPool(url, **POOL)
                await pools[url].open()
            if op == "open":
                hosts[id] = Host(command, pools.get(url))
                emit("opened", id)
            elif op == "call":
                wait = wait_of(command)
                tasks.create_task(hosts[id].call_async(command["call"], wait))
            else:
                tasks.create_task(query(pools[url], command["sql"]))


if __name__ == "__main__":
    if sys.argv[1] == "sync":
        serve()
    else:
        asyncio.run(serve_async())
