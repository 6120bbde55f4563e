"""Django keeps a lock until its transaction ends. The tests are in bank_project."""

import json
import os
import secrets
import subprocess
import sys
import urllib.parse

import pytest
from support import OLDEST_LIBRARIES, PACKAGE, PATIENCE, in_full_tier, resource

PROJECT = PACKAGE / "tests/bank_project"


@pytest.fixture
def bank(database, monkeypatch):
    """Return a function that runs the project's tests, and returns their report."""

    def run(vendor, libraries, *labels):
        url = resource("MYSQL") if vendor == "mysql" else database
        address = urllib.parse.urlsplit(url)
        settings = {
            "ENGINE": f"django.db.backends.{vendor}",
            "HOST": address.hostname,
            "PORT": address.port,
            "USER": address.username,
            "NAME": address.path.removeprefix("/"),
            "TEST": {"NAME": f"bank_{secrets.token_hex(4)}"},
        }
        paths = [*libraries, PROJECT, PACKAGE / "tests", PACKAGE / "src"]
        monkeypatch.setenv("PYTHONPATH", os.pathsep.join(map(str, paths)))
        monkeypatch.setenv("BANK_DATABASE", json.dumps(settings))
        monkeypatch.setenv("DATABASE_URL", database)
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
        command = [sys.executable, "-m", "django", "test", "--noinput", *labels]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=3 * PATIENCE
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stderr

    return run


@pytest.mark.parametrize("vendor", ["postgresql", "mysql"])
@pytest.mark.parametrize("django", ["newest", *in_full_tier("oldest")])
def test_a_viewset_and_the_admin(bank, vendor, django):
    libraries = [OLDEST_LIBRARIES] if django == "oldest" else []
    assert "Ran 47 tests" in bank(vendor, libraries, "bank")


@pytest.mark.parametrize("backend", ["psycopg"])
def test_with_the_locks_in_postgresql(lockdb, bank, monkeypatch):
    monkeypatch.setenv("BANK_ENGINE", lockdb.address)
    tests = "deposits", "frees_the_lock", "commits_nothing", "before_the_hooks"
    labels = [f"-k={test}" for test in tests]
    assert "Ran 7 tests" in bank("postgresql", [], "bank", *labels)
