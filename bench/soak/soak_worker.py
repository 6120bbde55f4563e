"""The soak's Python worker. soak.go has the protocol, and worker.go the same work."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

import psycopg

import holdfast
from holdfast.gates import PostgresGate

DAY = 86400
PATIENCE = 600
LEDGER_KEYS = 5

address = os.environ["SOAK_DATABASE_URL"]
client = holdfast.Client(engine=address)
gate = PostgresGate(lambda: psycopg.connect(address))


class Declined(Exception):
    """The failure of an order's first attempt."""


def succeed(grant: holdfast.Grant) -> None:
    grant.check()


def decline(grant: holdfast.Grant) -> None:
    raise Declined


def once(
    name: str,
    key: str = "charge",
    *,
    runs: bool = True,
    work: Callable[[holdfast.Grant], None] = succeed,
    retry_failed: bool = False,
    arm: Iterable[PostgresGate] = (),
) -> None:
    ran = client.run_once_for(
        name,
        key,
        work,
        wait=PATIENCE,
        max_hold=PATIENCE,
        remember=7 * DAY,
        retry_failed=retry_failed,
        arm=arm,
    )
    if ran != runs:
        raise AssertionError(f"{name}: unexpected result: {ran}")


def order(number: int) -> None:
    name = f"order/{number}"
    kind = number % 20
    if kind == 0:
        with contextlib.suppress(Declined):
            once(name, work=decline)
        once(name, retry_failed=True)
    elif kind == 1:
        once(name)
        once(name, runs=False)
    elif kind == 2:
        with client.lock_all([holdfast.Want(name, max_hold=PATIENCE), f"{name}/stock"]):
            pass
    elif kind == 3:
        with client.lock(name, wait=0) as grant:
            succeed(grant)
    elif number % 2 == 0:
        once(name)
    else:
        with client.lock(name, wait=PATIENCE, max_hold=PATIENCE) as grant:
            succeed(grant)


def main() -> None:
    nightly = client.acquire("nightly", max_hold=400 * DAY)
    with ThreadPoolExecutor(100) as threads:
        for line in sys.stdin:
            first, count = map(int, line.split())
            calls = [
                threads.submit(once, "ledger", f"{first}-{i}", arm=[gate])
                for i in range(LEDGER_KEYS)
            ]
            calls += [threads.submit(order, first + i) for i in range(count)]
            for call in calls:
                call.result()
            client.lead("primary", succeed)
            client.inspect("nightly")
            nightly.check()
            print("ok", flush=True)


if __name__ == "__main__":
    main()
