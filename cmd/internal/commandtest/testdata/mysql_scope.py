"""Use MySQLGate with PyMySQL. Usage: mysql_scope.py CASE [LOCK]"""

import contextlib
import os
import sys
import time
from importlib import import_module
from typing import Any

import holdfast
from holdfast.gates import MySQLGate

env = os.environ


def connect(driver: str = "pymysql", **options: Any) -> Any:
    settings: dict[str, Any] = dict(
        host=env["MYSQL_HOST"],
        port=int(env["MYSQL_TCP_PORT"]),
        user=env["MYSQL_USER"],
        password=env["MYSQL_PWD"],
        database=env["MYSQL_DATABASE"],
    )
    if env["MYSQL_PWD"]:
        settings["ssl"] = {"ca": env["CA"], "check_hostname": False}
    if driver == "MySQLdb":
        settings.update(ssl=None, ssl_mode="REQUIRED")
    return import_module(driver).connect(**settings | options)


gate = MySQLGate(connect, schema=env.get("SCHEMA"))


def new_token(lock: str) -> str:
    with holdfast.Client() as client, client.lock(lock, arm=[gate]) as grant:
        return grant.token


def pause_in(kind: str) -> None:
    connection, token = connect(), env["HOLDFAST_TOKEN"]
    gate.arm(token)
    with (gate.fenced if kind == "block" else gate.job)(connection, token):
        connection.query("INSERT INTO item VALUES (1)")
        print("paused", flush=True)
        while not os.path.exists(env["SCRATCH"] + "/wake"):
            time.sleep(0.02)
        if kind == "scope":
            connection.commit()


def behind_pooler(lock: str) -> None:
    connection = connect(port=int(env["POOLER"]), autocommit=True, ssl_disabled=True)
    with gate.job(connection, new_token(lock)):
        connection.query("INSERT INTO item VALUES (1)")
        new_token(lock)
        connection.query("INSERT INTO item VALUES (2)")


def healthy(lock: str) -> None:
    token = new_token(lock)
    for item, driver in ((1, "pymysql"), (2, "MySQLdb")):
        with gate.job(connection := connect(driver), token):
            connection.query(f"INSERT INTO item VALUES ({item})")
            connection.commit()
            connection.query("USE information_schema")
    with gate.job(connection := connect(), token):
        connection.query("INSERT INTO item VALUES (3)")
        connection.commit()
        connection.query("SELECT * FROM item")
    with contextlib.suppress(holdfast.Invalid):
        with gate.job(connection, token):
            connection.query("INSERT INTO item VALUES (4)")
            connection.query("SELECT * FROM item")
        sys.exit("a forgotten commit was not reported")


def dry_run(lock: str) -> None:
    token = new_token(lock)
    for driver in ("pymysql", "MySQLdb"):
        connection = connect(driver)
        cursor = connection.cursor()
        writes = ["SELECT emptied()"]
        if "MariaDB" in connection.get_server_info():
            writes.append("DELETE FROM item RETURNING id")
        for write in writes:
            cursor.execute(write)  # the control
            connection.rollback()
            with contextlib.suppress(holdfast.Invalid):
                with gate.job(connection, token):
                    cursor.execute(write)
                sys.exit(f"the rollback of {write} was not reported")
        with gate.job(connection, token):
            cursor.execute("BEGIN")
            cursor.execute("SELECT * FROM item FOR UPDATE")


if __name__ == "__main__":
    case, *arguments = sys.argv[1:]
    try:
        if case in ("block", "scope"):
            pause_in(case)
        else:
            cases = {"pooler": behind_pooler, "healthy": healthy, "dry-run": dry_run}
            cases[case](*arguments)
    except holdfast.Refused:
        print("refused")
