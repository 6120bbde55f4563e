"""A Django shop that was written without Holdfast adopts it by the page."""

import contextlib
import os
import shutil
import signal
import socket
import threading
from pathlib import Path

import httpx
import page
import pytest
from support import PACKAGE, PATIENCE, finish, start_python, until
from test_frameworks import background, manage, rows

SETTINGS = """
from settings import DATABASES
DATABASES = {"default": {**DATABASES["default"], "ATOMIC_REQUESTS": False}}
INSTALLED_APPS += ["shop"]
ROOT_URLCONF = "shop.urls"
"""
# A stall of the machine must not end a lease.
SETUP = """
import django
django.setup()
from shop import jobs, locks
locks.client = holdfast.Client(ttl=600)
"""
# It waits after it has written the first invoice.
HOLDER = f"""{SETUP}
try:
    jobs.collect(lambda invoice: int(input("waiting\\n")) if invoice.id == 7 else 1000)
except holdfast.Refused as refused:
    print(refused.kind)
jobs.thank()
"""
# The client arms the gate as soon as it has the grant.
SUCCESSOR = f"""{SETUP}
import time
arm, granted = locks.gate.arm, []
locks.gate.arm = lambda grant: (granted.append(time.monotonic()), arm(grant))
jobs.collect()
print(time.monotonic() - granted[0])
from shop import billing
billing.remind()
"""
BLOCKED = """SELECT FROM pg_stat_activity
    WHERE wait_event_type = 'Lock' AND datname = current_database()"""


@pytest.fixture
def shop(database, monkeypatch):
    """A project with the settings of startproject."""
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    manage("startproject", "project", ".")
    with open("project/settings.py", "a") as settings:
        settings.write(SETTINGS)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "project.settings")
    source = PACKAGE / "tests/django_project"
    ignored = shutil.ignore_patterns("0004*", "tasks.py", "__pycache__")
    shutil.copytree(source, ".", ignore=ignored, dirs_exist_ok=True)
    shutil.copytree(PACKAGE / "tests/plain_shop", "shop", dirs_exist_ok=True)


def adopt():
    for name in ("locks.py", "migrations/0002_holdfast.py", "billing.py"):
        page.write_example(f"shop/{name}")
    jobs = Path("shop/jobs.py").read_text()
    jobs = jobs.replace("django.db import transaction", "shop.locks import locked")
    for lock in ("collect", "thank"):
        jobs = jobs.replace("transaction.atomic()", f"locked({lock!r})", 1)
    page.write("shop/jobs.py", jobs)


@contextlib.contextmanager
def web_traffic(pool):
    """Pay the first invoice repeatedly. Yield the list of the responses' statuses."""

    def pay():
        with httpx.Client(timeout=PATIENCE) as http:
            while not done.wait(0.05):
                statuses.append(http.post(f"http://127.0.0.1:{port}/pay/1").status_code)

    statuses, done = [], threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        descriptor, port = listener.fileno(), listener.getsockname()[1]
        server = ("uvicorn", "project.asgi:application", f"--fd={descriptor}")
        with background(*server, "--no-access-log", pass_fds=[descriptor]):
            payments = pool.submit(pay)
            try:
                yield statuses
            finally:
                done.set()
            payments.result(PATIENCE)


@pytest.mark.full
def test_a_shop_adopts_holdfast(shop, database, server, pool):
    assert "Ran 6 tests" in manage("test", "--noinput")
    adopt()
    assert "Ran 6 tests" in manage("test", "--noinput")
    manage("migrate")
    manage("loaddata", "invoices")

    with web_traffic(pool) as statuses, contextlib.ExitStack() as cleanup:
        holder = start_python(HOLDER)
        cleanup.callback(holder.kill)
        assert holder.stdout.readline() == "waiting\n"
        holder.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, holder.pid, os.WSTOPPED | os.WNOWAIT)
        until(lambda: rows(database, BLOCKED))  # a request waits for the holder's row
        server.revoke("collect", now=True)  # instead of waiting for the TTL
        seconds = float(finish(start_python(SUCCESSOR))[0])
        print(f"the successor committed {seconds:.2f} s after its grant")
        holder.send_signal(signal.SIGCONT)
        holder.stdin.write("1000\n")
        assert finish(holder)[0] == "stale\n"

    assert set(statuses) == {200}
    invoices = rows(database, "SELECT paid, note FROM shop_invoice ORDER BY id")
    assert invoices == [(10 + len(statuses), "thanks"), (10, "thanks")]
