"""Installs the package as a user would, and runs the examples of its page."""

import contextlib
import os
import re
import shutil
import sqlite3
import sys
import sysconfig
from pathlib import Path

import page
import psycopg
import pytest
import releases
from page import run
from support import PACKAGE, REPOSITORY, cli, resource

# The tests use no package index, so pip, h11 and the drivers are this interpreter's.
OFFLINE = ("--no-index", "--no-build-isolation", "--no-cache-dir", "--quiet")
# The page only defines its endless candidate.
AFTER = """
import threading, time
threading.Thread(target=run_scheduler).start()
while not (info := client.inspect("scheduler")).holder:
    time.sleep(0.01)
print("elected", info.value)
client.close()
"""
# Checks that each scheduler fires when its schedule is due, and then fires it by hand.
FIRE_THE_RECIPES = """
import types
from datetime import datetime, timedelta

import holdfast._scheduled, install, scheduler, tasks

sunday = datetime.fromisoformat("2024-01-07T02:00+01:00")
monday = sunday + timedelta(hours=25)
holdfast._scheduled.time = types.SimpleNamespace(time=monday.timestamp)

scheduler.scheduler.pause()
(job,) = scheduler.scheduler.get_jobs()
assert job.trigger.get_next_fire_time(None, sunday) == monday
job.func()

(entry,) = tasks.app.conf.beat_schedule.values()
entry["schedule"].nowfun = lambda: sunday
assert entry["schedule"].remaining_estimate(sunday) == timedelta(hours=1)
tasks.due = scheduler.due  # one host may not give a job two schedules
assert tasks.app.tasks[entry["task"]]() is False
"""


def install(source):
    run(sys.executable, "-m", "venv", "--without-pip", "env")
    (packages,) = Path("env").glob("lib/*/site-packages")
    (packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
    run("env/bin/python", "-m", "pip", "install", *OFFLINE, source)
    where = run("env/bin/python", "-Ic", "import holdfast; print(holdfast.__file__)")
    installed = Path(where.strip()).parent
    assert installed.is_relative_to(Path("env").resolve())
    assert (installed / "py.typed").exists()
    assert (installed / "gates/postgresql.sql").exists()
    assert (installed / "gates/mysql.sql").exists()
    (metadata,) = installed.parent.glob("holdfast_client-*/METADATA")
    assert "License-Expression: Apache-2.0" in metadata.read_text()


def copy_package(target):
    ignored = shutil.ignore_patterns("__pycache__", "build", "*.egg-info", ".*")
    return shutil.copytree(PACKAGE, target, ignore=ignored)


@pytest.fixture
def checkout(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    copy_package("checkout/clients/python")
    return Path("checkout").resolve()


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    directory = tmp_path_factory.mktemp("wheel")
    build = ("wheel", "--no-deps", "--wheel-dir", directory, *OFFLINE)
    run(sys.executable, "-m", "pip", *build, copy_package(directory / "source"))
    (path,) = directory.glob("holdfast_client-*.whl")
    return path


@pytest.fixture
def installed_wheel(wheel, monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    install(wheel)


@pytest.mark.full
def test_a_git_url_installs_and_runs_the_first_example(checkout):
    git = ("git", "-C", checkout, "-c", "user.name=t", "-c", "user.email=t@t.invalid")
    for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "t"]):
        run(*git, *command)
    install(f"git+{checkout.as_uri()}#subdirectory=clients/python")
    output = run("env/bin/python", "-Ic", page.SCRIPT[0])
    shown = page.output_of(page.TEXT, page.SCRIPT[0])
    assert page.without_tokens(output) == page.without_tokens(shown)


def test_the_first_example_without_a_server_needs_no_set_up(database, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    example = page.FILES["example.py"]
    output = run(sys.executable, "-c", page.patient(example))
    assert output == page.output_of(page.TEXT, example)


def test_a_clone_installs_and_runs_a_job_without_a_server(
    checkout, database, monkeypatch
):
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    text = (REPOSITORY / "docs/clients/python.md").read_text()
    install(f"{checkout}/clients/python[schedule]")
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", text, re.S):
        page.write(name, code)
        assert name not in ("scheduler.py", "tasks.py") or code.count("\n") < 15
    with psycopg.connect(database, autocommit=True) as connection:
        connection.execute("ALTER TABLE invoice ADD billed text")
        run("env/bin/python", "-c", FIRE_THE_RECIPES)
        (billed,) = connection.execute("SELECT billed FROM invoice").fetchone()
        assert billed == "2024-01-08"
        assert connection.execute("TABLE holdfast.holdfast_runs").fetchall()


def test_the_gates_import_no_framework(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    code = "import sys; from holdfast.gates import *; print(*sys.modules)"
    loaded = run(sys.executable, "-c", code).split()
    libraries = {"asyncpg", "django", "MySQLdb", "psycopg", "pymysql", "sqlalchemy"}
    assert not libraries.intersection(loaded)


def test_the_example_of_a_lost_lock(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    example = REPOSITORY / "examples/python/test_lost_lock.py"
    assert "Ran 1 test" in run(sys.executable, example)


@pytest.mark.parametrize("manual", ["current", "released"])
def test_the_wheel_runs_every_example(
    manual, installed_wheel, database, http_gate, monkeypatch, tmp_path
):
    text = page.TEXT if manual == "current" else page.text_in(releases.tree())
    shop, bodies = http_gate("invoices")
    monkeypatch.setenv("SHOP_URL", shop)
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    monkeypatch.setenv("REDIS_URL", resource("REDIS"))
    monkeypatch.setenv("S3_URL", resource("S3"))
    os.symlink(resource("BINARY"), "env/bin/holdfast")
    monkeypatch.setenv("PATH", str(tmp_path / "env/bin"), prepend=os.pathsep)
    for command in page.commands_of(text):
        if "--dsn" in command:  # the other one belongs to the Django project
            run("sh", "-ec", command)
    for place in (
        ("file", "--path", "summary.json"),
        ("sqlite", "--path", "shop.db"),
        ("redis", "--dsn", resource("REDIS")),
        ("s3", "--endpoint", resource("S3") + "/shop/prices.json"),
    ):
        cli("gate", "init", "--lock", "invoices", "--kind", *place)
    with contextlib.closing(sqlite3.connect("shop.db")) as db:
        db.execute("CREATE TABLE invoice AS SELECT 7 AS id, FALSE AS paid")

    script = page.script_of(text)
    output = run("env/bin/python", "-Ic", "\n".join([*script, AFTER]))
    cli("lock", "clear-run", "billing", "2027-01")  # every manual uses this key
    shown = "".join(page.output_of(text, example) for example in script)
    expected = page.without_tokens(shown)
    assert expected and page.without_tokens(output)[: len(expected)] == expected
    assert "elected b'10.0.0.7:8000'" in output
    assert bodies == [b"paid=true"]
    assert Path("summary.json").read_text() == '{"open": 3}'
    with psycopg.connect(database) as connection:
        query = "SELECT balance, paid, note FROM account, invoice ORDER BY account.id"
        rows = connection.execute(query).fetchall()
    assert rows == [(70, True, "paid"), (130, True, "paid")]
