"""Run whole jobs for the benchmark: lock, update one row, and release.

Usage: job.py MODE HOST:PORT LOCK DSN
MODE is holdfast, redis or advisory. Each line of the input is a number of seconds,
and its answer is the number of jobs that were completed in that time.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

import redis
from psycopg_pool import ConnectionPool

import holdfast
from holdfast.gates import PostgresGate

UPDATE = "UPDATE jobs SET runs = runs + 1 WHERE name = %s"

Job = Callable[[], None]


def holdfast_job(pool: ConnectionPool[Any], address: str, name: str) -> Job:
    client, gate = holdfast.Client(address), PostgresGate(pool)

    def run() -> None:
        with client.lock(name, arm=[gate]) as grant, gate.transaction(grant) as cursor:
            cursor.execute(UPDATE, [name])

    return run


def redis_job(pool: ConnectionPool[Any], address: str, name: str) -> Job:
    host, port = address.split(":")
    client = redis.Redis(host=host, port=int(port))

    def run() -> None:
        with client.lock(name, timeout=15), pool.connection() as connection:
            connection.execute(UPDATE, [name])

    return run


def advisory_job(pool: ConnectionPool[Any], address: str, name: str) -> Job:
    def run() -> None:
        with pool.connection() as connection:
            connection.execute("SELECT pg_advisory_xact_lock(hashtext(%s))", [name])
            connection.execute(UPDATE, [name])

    return run


JOBS = {"holdfast": holdfast_job, "redis": redis_job, "advisory": advisory_job}


def main() -> None:
    mode, address, name, dsn = sys.argv[1:]
    with ConnectionPool(dsn) as pool:
        run = JOBS[mode](pool, address, name)
        for line in sys.stdin:
            end, jobs = time.monotonic() + float(line), 0
            while time.monotonic() < end:
                run()
                jobs += 1
            print(jobs, flush=True)


if __name__ == "__main__":
    main()
