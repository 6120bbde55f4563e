"""Runs the page "Python without a server" from a wheel, with no holdfast program."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import page
import pytest
from support import REPOSITORY, resource, until
from test_page import OFFLINE, checkout, install  # noqa: F401

TEXT = (REPOSITORY / "docs/clients/python-without-a-server.md").read_text()
# The job is due every second, and the test decides which day it is.
CHANGES = {
    "crontab(hour=3, minute=0)": "1",
    '"cron", hour=3': '"cron", second="*"',
}
BILLING_SUFFIX = """
real_today, real_bill = today, bill
client.acquire("before the fork").release()

def today():
    assert len(real_today()) == 10
    return os.readlink("day")

def bill(day):
    ran = real_bill(day)
    with open("calls", "a") as calls:
        print(day, os.getpid(), ran, file=calls)
"""
GUNICORN = "gunicorn -w3 -b unix:socket --no-control-socket"
REPLICAS = {
    "gunicorn": [f"{GUNICORN} web:app"],
    "gunicorn --preload": [f"{GUNICORN} --preload -c hooks.py billing:bill"],
    "celery": [
        # Without a limit, Celery may give every task to the same child.
        "celery -A tasks worker --pool prefork -c3 --without-mingle --without-gossip"
        " --max-tasks-per-child 3",
        "celery -A tasks beat -s first",
        "celery -A tasks beat -s second",
    ],
}

pytestmark = pytest.mark.full


@contextlib.contextmanager
def running(command, env):
    with subprocess.Popen(command, env=env, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def set_day(day):
    os.symlink(day, "next")
    os.replace("next", "day")


def calls_of(day):
    lines = [line.split() for line in Path("calls").read_text().splitlines()]
    return [line[1:] for line in lines if line[0] == day]


@pytest.mark.usefixtures("checkout")
@pytest.mark.parametrize("backend", ["psycopg", "psycopg2-pooled"])
@pytest.mark.parametrize("runner", REPLICAS)
def test_a_job_runs_once_among_replicas(lockdb, backend, runner):
    source = "checkout/clients/python"
    page.run(sys.executable, "-m", "pip", "wheel", "--no-deps", *OFFLINE, source)
    install(*Path().glob("holdfast_client-*.whl"))
    text = TEXT
    for written, changed in CHANGES.items():
        assert written in text
        text = text.replace(written, changed)
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", text, re.S):
        page.write(name, code + (BILLING_SUFFIX if name == "billing.py" else ""))
    page.write("web.py", "import scheduler\napp = print")
    page.write("hooks.py", "def post_worker_init(worker):\n    import scheduler")
    page.write("calls", "")
    if backend.startswith("psycopg2"):
        page.write("psycopg.py", "raise ImportError")
    env = {
        "PATH": "",
        "DATABASE_URL": lockdb.address,
        "CELERY_BROKER_URL": resource("REDIS") + "/9",
    }
    set_day("sunday")
    with contextlib.ExitStack() as cleanup:
        for command in REPLICAS[runner]:
            replica = running(["env/bin/python", "-m", *command.split()], env)
            cleanup.enter_context(replica)
        for day in ("monday", "tuesday"):
            set_day(day)
            until(lambda: len({pid for pid, _ in calls_of(day)}) >= 2)
            until(lambda: "True" in [ran for _, ran in calls_of(day)])
    for day in ("monday", "tuesday"):
        assert [ran for _, ran in calls_of(day)].count("True") == 1


@pytest.mark.parametrize("backend", ["psycopg"])
def test_elect_runs_another_language(lockdb, tmp_path):
    (command,) = re.findall(r"```sh\n(.*?)```", TEXT, re.S)
    script = "require('fs').symlinkSync(process.env.HOLDFAST_TOKEN, 'token')"
    page.write("scheduler.js", script)
    os.symlink(resource("BINARY"), "holdfast")
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DATABASE_URL": lockdb.direct}
    with running(["sh", "-c", command], env):
        until(lambda: os.path.islink("token"))
    assert os.readlink("token").endswith(".scheduler")
