"""A client that is given Django's database settings."""

import os
import sys
from pathlib import Path

import page
import pytest
from engine import Engine
from postgres import PASSWORD, sql
from support import PACKAGE, in_full_tier, until

import holdfast
from holdfast._config.database import Database

BILLING = """import holdfast
from django.conf import settings
from django.db import connection
from holdfast.gates import PostgresGate

from shop.models import Invoice

client = holdfast.Client(engine=settings.DATABASES["default"], ttl=300)
gate = PostgresGate(connection)

def bill(day):
    def work(grant):
        with gate.fenced(connection, grant):
            Invoice.objects.filter(billed=None).update(billed=day)

    return client.run_once_for("billing", day, work, wait=600, arm=[gate])
"""
MODELS = """from django.db import models

class Invoice(models.Model):
    billed = models.DateField(null=True)
"""
TESTS = """from django.test import TestCase, TransactionTestCase

from shop import billing
from shop.models import Invoice

class Checks:
    def test_bills_once(self):
        invoice = Invoice.objects.create()
        self.assertTrue(billing.bill(self.day))
        self.assertFalse(billing.bill(self.day))
        invoice.refresh_from_db()
        self.assertEqual(str(invoice.billed), self.day)

class RolledBack(Checks, TestCase):
    day = "2030-01-01"

class Committed(Checks, TransactionTestCase):
    day = "2030-01-02"
"""
# It imports the client, and uses it, before the test database exists.
APPS = """from django.apps import AppConfig

class Shop(AppConfig):
    name = "shop"

    def ready(self):
        from shop import billing

        billing.client.inspect("billing")
"""

pytestmark = pytest.mark.parametrize("backend", ["psycopg"])


def settings_of(lockdb, **more):
    place = {"NAME": lockdb.database, "HOST": "127.0.0.1", "PORT": lockdb.cluster.port}
    backend = {"ENGINE": "django.db.backends.postgresql", "USER": "postgres"}
    return backend | place | more


@pytest.mark.parametrize("flag", ["--parallel=1", *in_full_tier("--parallel=2")])
def test_the_page_under_djangos_test_runner(lockdb, monkeypatch, flag):
    for name, text in {"billing": BILLING, "models": MODELS, "apps": APPS}.items():
        page.write(f"shop/{name}.py", text)
    page.write("shop/__init__.py", "")
    page.write("shop/tests.py", TESTS)
    databases = {"default": settings_of(lockdb, CONN_MAX_AGE=60)}
    page.write("settings.py", f"DATABASES = {databases}\nINSTALLED_APPS = ['shop']")
    monkeypatch.setenv("PYTHONPATH", f"{PACKAGE / 'src'}{os.pathsep}.")
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    django = (sys.executable, "-m", "django")
    page.run(*django, "makemigrations", "shop")
    page.write_example("shop/migrations/0002_holdfast.py")
    assert "Ran 2 tests" in page.run(*django, "test", "--noinput", flag)
    assert lockdb.sql("SELECT to_regnamespace('holdfast')") == [None]
    left = "SELECT datname FROM pg_database WHERE starts_with(datname, 'test_')"
    assert lockdb.sql(left) == []


def test_calls_follow_the_settings_and_grants_stay(lockdb, connect, request):
    second = Engine(lockdb.cluster)
    request.addfinalizer(second.drop)
    settings = settings_of(lockdb)
    client = connect(engine=settings)
    assert client.run_once_for("job", "monday", id)
    earlier = client.acquire("a")
    settings["NAME"] = second.database
    assert second.database in repr(client)
    assert client.run_once_for("job", "monday", id)
    earlier.check()
    assert not lockdb.is_free("a") and second.is_free("a")
    client.close(grace=0)
    until(lambda: lockdb.is_free("a"))
    settings["NAME"] = "third"
    with pytest.raises(holdfast.Invalid, match="closed"):
        client.acquire("a")


def test_only_djangos_settings_close_an_idle_connection_early(lockdb, connect):
    connect(engine=lockdb.direct + "?application_name=url").acquire("a").release()
    connect(engine=settings_of(lockdb)).acquire("a").release()
    until(lambda: lockdb.backends("application_name") == ["holdfast engine url"])


def test_each_login_reads_djangos_password(lockdb, connect):
    lockdb.sql(holdfast.engine_install_sql(job_roles=["app"]))
    settings = settings_of(lockdb, USER="app", PASSWORD="outdated")
    client = connect(engine=settings)
    with pytest.raises(holdfast.Denied):
        client.acquire("a")
    settings["PASSWORD"] = PASSWORD
    client.acquire("a").release()


def test_djangos_options(lockdb, connect):
    sql(lockdb.cluster.url(), f"GRANT CREATE ON DATABASE {lockdb.database} TO app")
    options = {
        "assume_role": "app",
        "isolation_level": 4,
        "pool": {"max_size": 1},
        "server_side_binding": True,
        "connect_timeout": 30,
        "passfile": Path("passwords"),
    }
    settings = settings_of(lockdb, OPTIONS=options)
    assert Database(settings, None).address().get("passfile") == "passwords"
    connect(engine=settings).acquire("a").release()
    owner = "SELECT nspowner::regrole::text FROM pg_namespace WHERE nspname='holdfast'"
    assert lockdb.sql(owner) == ["app"]


@pytest.mark.parametrize(
    "settings, message",
    [
        (
            {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"},
            r"sqlite3.*holdfast\.testing\.Service",
        ),
        ({"default": {"NAME": "shop", "PASSWORD": PASSWORD}}, "one database"),
        ({"NAME": "shop", "PORT": PASSWORD}, "malformed"),
        ({"NAME": "shop", "PASSWORD": str}, "password="),
        ({"NAME": "shop", "OPTIONS": {"sslmode": "yes"}}, "sslmode"),
    ],
)
def test_bad_settings(settings, message):
    with pytest.raises(holdfast.Invalid, match=message) as caught:
        holdfast.Client(engine=settings)
    assert PASSWORD not in str(caught.value)
