"""Acquire and release locks for the benchmark. See worker.go.

Usage: worker.py MODE HOST:PORT LOCK CALLERS
MODE is holdfast, redis, etcd or engine. The first two may end with -async.
"""

import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

Lock = Callable[[], Any]


def connect(mode: str, address: str) -> Callable[[str], Any]:
    """Import only the client under test, whose memory is measured."""
    host, port = address.split(":")
    if mode == "etcd":
        import etcd3  # type: ignore

        return partial(etcd3.client(host, int(port)).lock)
    if mode.startswith("redis"):
        import redis.asyncio

        kind = redis.asyncio.Redis if mode.endswith("-async") else redis.Redis
        # Without a timeout, the lock of a dead holder would never be freed.
        return partial(kind(host=host, port=int(port)).lock, timeout=15)
    import holdfast

    if mode == "engine":
        return holdfast.Client(engine=f"postgres://postgres@{address}/postgres").lock
    return holdfast.Client(address).lock


def count_pairs(lock: Lock, end: float, hold: float = 0) -> int:
    pairs = 0
    while time.monotonic() < end:
        with lock():
            pairs += 1
            if hold:
                time.sleep(hold)
    return pairs


async def count_pairs_async(lock: Lock, end: float) -> int:
    pairs = 0
    while time.monotonic() < end:
        async with lock():
            pairs += 1
    return pairs


def serve(locks: list[Lock]) -> None:
    from concurrent.futures import ThreadPoolExecutor

    threads = ThreadPoolExecutor(len(locks))
    for line in sys.stdin:
        if line == "hold\n":
            with locks[0]():
                print("ok", flush=True)
                sys.stdin.readline()
            print("ok", flush=True)
        else:
            seconds, *hold = map(float, line.split())
            count = partial(count_pairs, end=time.monotonic() + seconds, hold=sum(hold))
            used = [locks[0]] * len(locks) if hold else locks
            print(sum(threads.map(count, used)), flush=True)


async def serve_async(locks: list[Lock]) -> None:
    import asyncio

    for line in sys.stdin:
        if line == "hold\n":
            async with locks[0]():
                print("ok", flush=True)
                sys.stdin.readline()
            print("ok", flush=True)
        else:
            end = time.monotonic() + float(line)
            counts = (count_pairs_async(lock, end) for lock in locks)
            print(sum(await asyncio.gather(*counts)), flush=True)


def main() -> None:
    mode, address, name, callers = sys.argv[1:]
    lock = connect(mode, address)
    locks: list[Lock] = [partial(lock, f"{name}-{i}") for i in range(int(callers))]
    if mode.endswith("-async"):
        import asyncio

        asyncio.run(serve_async(locks))
    else:
        serve(locks)


if __name__ == "__main__":
    main()
