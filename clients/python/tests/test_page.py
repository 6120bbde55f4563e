"""Installs the package as a user would, and runs the examples of its page."""

import contextlib
import os
import re
import shutil
import sqlite3
import subprocess
import sys
import sysconfig
from pathlib import Path

import psycopg
import pytest
from support import PACKAGE, PATIENCE, REPOSITORY, cli, resource

PAGE = (REPOSITORY / "docs/python.md").read_text()
EXAMPLES = re.findall(r"```python\n(.*?)```", PAGE, re.S)
# The tests use no package index, so pip, h11 and the drivers are this interpreter's.
OFFLINE = ("--no-index", "--no-build-isolation", "--no-cache-dir", "--quiet")


def run(*args):
    done = subprocess.run(args, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def install(source):
    run(sys.executable, "-m", "venv", "--without-pip", "env")
    (packages,) = Path("env").glob("lib/*/site-packages")
    (packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
    run("env/bin/python", "-m", "pip", "install", *OFFLINE, source)
    where = run("env/bin/python", "-Ic", "import holdfast; print(holdfast.__file__)")
    installed = Path(where.strip()).parent
    assert installed.is_relative_to(Path("env").resolve())
    assert (installed / "py.typed").exists()


@pytest.fixture
def checkout(monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    ignored = shutil.ignore_patterns("__pycache__", "build", "*.egg-info", ".*")
    shutil.copytree(PACKAGE, "checkout/clients/python", ignore=ignored)
    return Path("checkout").resolve()


def test_a_git_url_installs_and_runs_the_first_example(checkout):
    git = ("git", "-C", checkout, "-c", "user.name=t", "-c", "user.email=t@t.invalid")
    for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "t"]):
        run(*git, *command)
    install(f"git+{checkout.as_uri()}#subdirectory=clients/python")
    assert re.match(r"holding \d+@", run("env/bin/python", "-Ic", EXAMPLES[0]))


def test_the_wheel_runs_every_example(
    checkout, database, http_gate, monkeypatch, tmp_path
):
    source = checkout / "clients/python"
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", *OFFLINE, source)
    install(*Path().glob("holdfast_client-*.whl"))

    shop, bodies = http_gate("invoices")
    monkeypatch.setenv("SHOP_URL", shop)
    monkeypatch.setenv("DATABASE_URL", database)
    monkeypatch.setenv("REDIS_URL", resource("REDIS"))
    monkeypatch.setenv("S3_URL", resource("S3"))
    os.symlink(resource("BINARY"), "env/bin/holdfast")
    monkeypatch.setenv("PATH", str(tmp_path / "env/bin"), prepend=os.pathsep)
    for command in re.findall(r"```sh\n(holdfast .*?)```", PAGE, re.S):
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

    # The first two lines keep a stall of the machine from ending a transaction.
    output = run(
        *("env/bin/python", "-Ic"),
        "from holdfast.gates import PostgresGate\n"
        "PostgresGate.__init__.__kwdefaults__['idle'] = 600\n" + "\n".join(EXAMPLES),
    )
    for line in ("billing with", "exporting page 2", """b'{"tea": 3}'"""):
        assert line in output
    assert bodies == [b"paid=true"]
    assert Path("summary.json").read_text() == '{"open": 3}'
    with psycopg.connect(database) as connection:
        query = "SELECT balance, paid FROM account, invoice ORDER BY account.id"
        assert connection.execute(query).fetchall() == [(70, True), (130, True)]
