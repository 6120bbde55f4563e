"""Use the PostgreSQL engine, or a lease in a table, for the benchmark. See engine.go.

Usage: engine_worker.py engine|lease HOST:PORT LOCK CALLERS locks|jobs|PERMITS
"""

import itertools
import queue
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg

import holdfast

TAKE = """UPDATE lease SET lock_until = now() + interval '1 h', locked_at = now(),
    locked_by = 'host' WHERE name = %s AND lock_until <= now()"""
RELEASE = "UPDATE lease SET lock_until = now() WHERE name = %s AND locked_by = 'host'"
IS_DONE = "SELECT FROM done WHERE name = %s AND key = %s"
DONE = "INSERT INTO done VALUES (%s, %s, now())"
CONNECTIONS = 10
PERMIT_SECONDS = 0.005
RETRY_SECONDS = 0.01

Step = Callable[[int], object]  # gets the number of its caller


def engine_step(url: str, prefix: str, work: str) -> Step:
    client = holdfast.Client(engine=url)
    keys = itertools.count()

    def lock(caller: int) -> None:
        with client.lock(f"{prefix}-{caller}"):
            pass

    def job(caller: int) -> None:
        if not client.run_once_for(f"{prefix}-{caller}", str(next(keys)), id):
            raise RuntimeError("a new key did not run")

    def permit(caller: int) -> None:
        with client.lock(prefix, limit=int(work)):
            time.sleep(PERMIT_SECONDS)

    return {"locks": lock, "jobs": job}.get(work, permit)


def lease_step(url: str, prefix: str, work: str) -> Step:
    pool: queue.SimpleQueue[psycopg.Connection[Any]] = queue.SimpleQueue()
    for _ in range(CONNECTIONS):
        pool.put(psycopg.connect(url, autocommit=True))
    permits = int(work) if work.isdigit() else 0
    keys = itertools.count()

    def count_rows(statement: str, *values: str) -> int:
        connection = pool.get()
        try:
            return connection.execute(statement.encode(), values).rowcount
        finally:
            pool.put(connection)

    def step(caller: int) -> None:
        name = f"{prefix}-{caller % permits if permits else caller}"
        while not count_rows(TAKE, name):
            time.sleep(RETRY_SECONDS)
        if permits:
            time.sleep(PERMIT_SECONDS)
        if work == "jobs" and not count_rows(IS_DONE, name, key := str(next(keys))):
            count_rows(DONE, name, key)
        count_rows(RELEASE, name)

    return step


def main() -> None:
    mode, address, prefix, callers, work = sys.argv[1:]
    connect = engine_step if mode == "engine" else lease_step
    step = connect(f"postgres://postgres@{address}/postgres", prefix, work)

    def count(caller: int, end: float) -> int:
        steps = 0
        while time.monotonic() < end:
            step(caller)
            steps += 1
        return steps

    threads = ThreadPoolExecutor(int(callers))
    for line in sys.stdin:
        ends = itertools.repeat(time.monotonic() + float(line))
        print(sum(threads.map(count, range(int(callers)), ends)), flush=True)


if __name__ == "__main__":
    main()
