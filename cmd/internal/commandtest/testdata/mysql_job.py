"""Insert an item, pause until the file "wake" exists, and try to insert three more.

Usage: mysql_job.py DRIVER [join]
With "join", the driver's init_command joins the token of holdfast run.
"""

import contextlib
import os
import sys
import time
from collections.abc import Callable
from importlib import import_module
from typing import Any


def opener(driver: str, joins: bool) -> Callable[[], Any]:
    env = os.environ
    settings: dict[str, Any] = dict(
        host=env["MYSQL_HOST"],
        port=int(env["MYSQL_TCP_PORT"]),
        user=env["MYSQL_USER"],
        password=env["MYSQL_PWD"],
        database=env["MYSQL_DATABASE"],
    )
    if joins:
        lock, token = env["HOLDFAST_LOCK"], env["HOLDFAST_TOKEN"]
        call = f"CALL holdfast_join('{lock}', '{token}')"
        first = "SET sql_mode = 'TRADITIONAL'; " if driver == "mysqlclient" else ""
        settings["init_command"] = first + call
    if driver == "mysqlclient":
        connect = import_module("MySQLdb").connect
        return lambda: connect(ssl_mode="REQUIRED", **settings)
    settings.update(pool_name="job", pool_size=1)
    if driver == "oracle-pool":
        pool = import_module("mysql.connector.pooling").MySQLConnectionPool(**settings)
    else:
        pool = import_module("mariadb").ConnectionPool(ssl=True, **settings)
    return lambda: pool.get_connection()


def insert(connect: Callable[[], Any]) -> None:
    with contextlib.closing(connect()) as connection:
        connection.cursor().execute("INSERT INTO item VALUES (1)")
        connection.commit()


def main() -> None:
    connect = opener(sys.argv[1], "join" in sys.argv[2:])
    insert(connect)
    print("paused", flush=True)
    while not os.path.exists(os.environ["SCRATCH"] + "/wake"):
        time.sleep(0.02)
    for _ in range(3):
        with contextlib.suppress(Exception):  # as a job that retries
            insert(connect)
    print("finished")


if __name__ == "__main__":
    main()
