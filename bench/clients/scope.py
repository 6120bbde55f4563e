"""Time 10,000 committed inserts with and without a job scope, and print a table.

Usage: scope.py DSN ROUNDS
"""

import contextlib
import importlib
import itertools
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import psycopg
import sqlalchemy
from psycopg.conninfo import conninfo_to_dict

from holdfast.gates import PostgresGate

INSERT = "INSERT INTO inserted VALUES (1)"
INSERTS = 10_000
TOKENS = (f"{n}@{'1' * 32}.{'1' * 16}.x0.job" for n in itertools.count(1))


def libraries(dsn: str) -> Iterator[tuple[str, Any, Callable[[], object]]]:
    """Yield each library's name, its argument of gate.job, and one insert."""
    with psycopg.connect(dsn, autocommit=True) as driver:
        driver.execute(PostgresGate.install_sql().encode())
        driver.execute("CREATE TABLE inserted (n int)")
        yield "psycopg", driver, lambda: driver.execute(INSERT)

    options = conninfo_to_dict(dsn)
    database = {key.upper(): options[key] for key in ("host", "port", "user")}
    database.update(ENGINE="django.db.backends.postgresql", NAME=options["dbname"])
    settings = importlib.import_module("django.conf").settings
    settings.configure(DATABASES={"default": database})
    importlib.import_module("django").setup()
    django = importlib.import_module("django.db").connection
    yield "Django", django, lambda: django.cursor().execute(INSERT)

    url = sqlalchemy.make_url(dsn).set(drivername="postgresql+psycopg")
    engine = sqlalchemy.create_engine(url, isolation_level="AUTOCOMMIT")
    statement = sqlalchemy.text(INSERT)
    with engine.connect() as connection:
        yield "SQLAlchemy", engine, lambda: connection.execute(statement)


def main() -> None:
    dsn, rounds = sys.argv[1:]
    gate = PostgresGate(lambda: psycopg.connect(dsn))
    print("| Library | Unfenced (s) | In a scope (s) | Ratio |\n|---|--:|--:|--:|")
    for name, target, insert in libraries(dsn):
        seconds: dict[bool, list[float]] = {False: [], True: []}
        # Neither side always runs first.
        for fenced in ([False, True, True, False] * int(rounds))[: 2 * int(rounds)]:
            began = time.monotonic()
            with contextlib.ExitStack() as scope:
                if fenced:
                    token = next(TOKENS)
                    gate.arm(token)
                    scope.enter_context(gate.job(target, token))
                for _ in range(INSERTS):
                    insert()
            seconds[fenced].append(time.monotonic() - began)
        plain, scoped = map(statistics.median, seconds.values())
        print(f"| {name} | {plain:.2f} | {scoped:.2f} | {scoped / plain:.2f}× |")


if __name__ == "__main__":
    main()
