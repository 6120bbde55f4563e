"""Acquire and release a lock for the benchmark. See worker.go.

Usage: worker.py sync|async|etcd HOST:PORT LOCK
"""

import sys
import time
from collections.abc import Callable
from typing import Any


def connect(mode: str, address: str) -> Any:
    """Import only the client under test, whose memory is measured."""
    if mode == "etcd":
        import etcd3  # type: ignore

        host, port = address.split(":")
        return etcd3.client(host, int(port))
    import holdfast

    return holdfast.Client(address)


def pairs_per_second(lock: Callable[[], Any], seconds: float) -> float:
    pairs, began = 0, time.monotonic()
    while (elapsed := time.monotonic() - began) < seconds:
        with lock():
            pairs += 1
    return pairs / elapsed


async def async_pairs_per_second(lock: Callable[[], Any], seconds: float) -> float:
    pairs, began = 0, time.monotonic()
    while (elapsed := time.monotonic() - began) < seconds:
        async with lock():
            pairs += 1
    return pairs / elapsed


def serve(lock: Callable[[], Any]) -> None:
    for line in sys.stdin:
        if line == "hold\n":
            with lock():
                print("ok", flush=True)
                sys.stdin.readline()
            print("ok", flush=True)
        else:
            print(pairs_per_second(lock, float(line)), flush=True)


async def serve_async(lock: Callable[[], Any]) -> None:
    for line in sys.stdin:
        if line == "hold\n":
            async with lock():
                print("ok", flush=True)
                sys.stdin.readline()
            print("ok", flush=True)
        else:
            print(await async_pairs_per_second(lock, float(line)), flush=True)


def main() -> None:
    mode, address, name = sys.argv[1:]
    client = connect(mode, address)
    if mode == "async":
        import asyncio

        asyncio.run(serve_async(lambda: client.lock(name)))
    else:
        serve(lambda: client.lock(name))


if __name__ == "__main__":
    main()
