"""Run empty run-once jobs for the benchmark. See worker.go.

Usage: once.py once HOST:PORT LOCK CALLERS
One caller is a thread, and more callers are tasks.
"""

import asyncio
import itertools
import sys
import time

import holdfast

keys = map(str, itertools.count())


def count_jobs(client: holdfast.Client, name: str, end: float) -> int:
    jobs = 0
    while time.monotonic() < end:
        jobs += client.run_once_for(name, next(keys), lambda grant: None)
    return jobs


async def do_nothing(grant: holdfast.Grant) -> None:
    pass


async def count_jobs_async(client: holdfast.Client, name: str, end: float) -> int:
    jobs = 0
    while time.monotonic() < end:
        jobs += await client.run_once_for_async(name, next(keys), do_nothing)
    return jobs


async def serve_async(client: holdfast.Client, names: list[str]) -> None:
    for line in sys.stdin:
        end = time.monotonic() + float(line)
        counts = (count_jobs_async(client, name, end) for name in names)
        print(sum(await asyncio.gather(*counts)), flush=True)


def main() -> None:
    _, address, name, callers = sys.argv[1:]
    client = holdfast.Client(address)
    if callers == "1":
        for line in sys.stdin:
            print(count_jobs(client, name, time.monotonic() + float(line)), flush=True)
    else:
        asyncio.run(serve_async(client, [f"{name}-{i}" for i in range(int(callers))]))


if __name__ == "__main__":
    main()
