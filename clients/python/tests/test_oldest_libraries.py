"""Runs the manual's examples with the oldest libraries that it claims to support."""

import os
import sys

import page
import pytest
from support import OLDEST_LIBRARIES, PACKAGE, resource
from test_frameworks import rows

BEFORE = """
import sqlalchemy
assert sqlalchemy.__version__.startswith("1.4."), "run make venv"
"""


@pytest.fixture(autouse=True)
def oldest(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", f"{OLDEST_LIBRARIES}{os.pathsep}{PACKAGE / 'src'}")


def test_blocks_and_the_job_scope(database, monkeypatch):
    # The scope used sqlalchemy.Engine, which exists only since version 2.
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    for command in page.COMMANDS:
        if "--dsn" in command:
            arguments = command.removeprefix("holdfast")
            page.run("sh", "-ec", f'"$0" {arguments}', resource("BINARY"))
    script = "\n".join(b for b in page.SCRIPT if "PostgresGate(" in b)
    assert "gate.job(engine" in script
    script = script.replace("holdfast.Client()", "holdfast.Client(ttl=600)")
    page.run(sys.executable, "-c", BEFORE + script)
    assert rows(database, "SELECT paid, note FROM invoice") == [(True, "paid")]
