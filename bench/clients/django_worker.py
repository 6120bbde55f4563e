"""Take locks inside Django's atomic() for the benchmark. See engine.go.

Usage: django_worker.py engine|advisory HOST:PORT LOCK LOCKS_PER_TRANSACTION
"""

import importlib
import sys
import time

import holdfast


def main() -> None:
    mode, address, prefix, size = sys.argv[1:]
    host, port = address.split(":")
    database = {"HOST": host, "PORT": port, "USER": "postgres", "NAME": "postgres"}
    database["ENGINE"] = "django.db.backends.postgresql"
    settings = importlib.import_module("django.conf").settings
    settings.configure(DATABASES={"default": database})
    importlib.import_module("django").setup()
    db = importlib.import_module("django.db")
    client = holdfast.Client(engine=f"postgres://postgres@{address}/postgres")
    names = [f"{prefix}-{i}" for i in range(int(size))]
    update = "UPDATE lease SET locked_at = now() WHERE name = %s"

    def transact() -> None:
        with db.transaction.atomic(), db.connection.cursor() as cursor:
            for name in names:
                if mode == "engine":
                    with client.lock(name):
                        cursor.execute(update, [name])
                else:
                    cursor.execute("SELECT pg_advisory_xact_lock(hashtext(%s))", [name])
                    cursor.execute(update, [name])

    for line in sys.stdin:
        end = time.monotonic() + float(line)
        locks = 0
        while time.monotonic() < end:
            transact()
            locks += len(names)
        print(locks, flush=True)


if __name__ == "__main__":
    main()
