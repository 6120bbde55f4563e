"""Run whole jobs on MySQL for the benchmark: lock, update one row, and release.

Usage: job_mysql.py MODE HOST:PORT LOCK URL
MODE is block, scope or named. The input and output are those of job.py.
"""

import sys
import time

import sqlalchemy

import holdfast
from holdfast.gates import MySQLGate

UPDATE = sqlalchemy.text("UPDATE jobs SET runs = runs + 1 WHERE name = :name")
LOCK = sqlalchemy.text("SELECT GET_LOCK(:name, 15)")
UNLOCK = sqlalchemy.text("SELECT RELEASE_LOCK(:name)")


def main() -> None:
    mode, address, name, url = sys.argv[1:]
    engine, values = sqlalchemy.create_engine(url), {"name": name}
    if mode != "named":
        client, gate = holdfast.Client(address), MySQLGate(engine)

    def block() -> None:
        with client.lock(name, arm=[gate]) as grant, engine.connect() as connection:
            with gate.fenced(connection, grant):
                connection.execute(UPDATE, values)

    def scope() -> None:
        with client.lock(name, arm=[gate]) as grant, gate.job(engine, grant):
            with engine.begin() as connection:
                connection.execute(UPDATE, values)

    def named() -> None:
        with engine.connect() as connection:
            if not connection.scalar(LOCK, values):
                raise TimeoutError(name)
            connection.execute(UPDATE, values)
            connection.commit()
            connection.scalar(UNLOCK, values)

    run = {"block": block, "scope": scope, "named": named}[mode]
    for line in sys.stdin:
        end, jobs = time.monotonic() + float(line), 0
        while time.monotonic() < end:
            run()
            jobs += 1
        print(jobs, flush=True)


if __name__ == "__main__":
    main()
