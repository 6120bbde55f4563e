"""Wait for a lock, and write to a fenced file while holding it."""

import argparse
import signal
import sys

import holdfast
from holdfast.gates import FileGate


def work(client: holdfast.Client, report: FileGate, lock: str, steps: int) -> None:
    """Acquire the lock, write each step, and release it."""
    print("waiting for", lock, flush=True)
    with client.lock(lock, arm=[report]) as grant:
        for step in range(1, steps + 1):
            # The process may pause here for longer than its lease. Only the
            # gate can stop the write that follows such a pause.
            try:
                report.write(grant, f"step {step} by {grant.token}\n")
            except holdfast.Refused:
                print("write refused", flush=True)
                raise
            print(f"wrote step {step} with token {grant.token}", flush=True)
            grant.wait_lost(0.5)  # stands in for real work


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    option = parser.add_argument
    option("--server", help="host:port,... (default: HOLDFAST_SERVER)")
    option("--lock", default="report", help="lock name")
    option("--file", default="report.txt", help="file to write")
    option("--ttl", type=int, default=15, help="session TTL in seconds")
    option("--steps", type=int, default=20, help="number of writes")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        client = holdfast.Client(args.server, ttl=args.ttl, label="Python example")
        work(client, FileGate(args.file), args.lock, args.steps)
    except holdfast.LockLost as error:
        sys.exit(f"lock lost: {error}")
    except (holdfast.HoldfastError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("interrupted")
    print("done")


if __name__ == "__main__":
    main()
