"""Runs the Python page's jobs from a wheel, with no holdfast program."""

import contextlib
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import page
import psycopg
import pytest
from postgres import PASSWORD
from support import PATIENCE, REPOSITORY, resource, until
from test_page import installed_wheel, wheel  # noqa: F401

import holdfast

TEXT = (REPOSITORY / "docs/clients/python.md").read_text()
# The job is due every second, and the test decides which day it is.
CHANGES = {
    "crontab.from_string(due.cron)": "1",
    "CronTrigger.from_crontab(due.cron, due.zone)": 'CronTrigger(second="*")',
}
DAYS = {"friday": "2024-01-05", "monday": "2024-01-08", "tuesday": "2024-01-09"}
BILLING_SUFFIX = """
import types
from datetime import datetime

import holdfast._scheduled

if os.path.exists("hooks.py"):
    client.acquire("before the fork").release()
real_call = client.run_once_for

def run_once_for(*args, **options):
    day = os.getenv("DAY") or os.readlink("day")
    noon = datetime.fromisoformat(day + "T12:00Z")
    holdfast._scheduled.time = types.SimpleNamespace(time=noon.timestamp)
    ran = real_call(*args, **options)
    with open("calls", "a") as calls:
        print(day, os.getpid(), ran, file=calls)
    return ran

client.run_once_for = run_once_for
"""
ROTATING = """
import os
from pathlib import Path

import holdfast

def password():
    return Path("db-password").read_text().strip()

client = holdfast.Client(engine=os.environ["DATABASE_URL"], password=password)
print(client.run_once_for("a", "monday", id))
"""
SEND = "import tasks; print(tasks.run_billing.delay().get())"
GUNICORN = "gunicorn -w3 -b unix:socket --no-control-socket"
# Without a limit, Celery may give every task to the same child.
WORKER = (
    "celery -A tasks worker --pool prefork -c3 --without-mingle --without-gossip"
    " --max-tasks-per-child 3 --loglevel info --logfile worker.log"
)
REPLICAS = {
    "gunicorn": [f"{GUNICORN} web:app"],
    "gunicorn --preload": [f"{GUNICORN} --preload -c hooks.py billing:bill"],
    "celery": [WORKER, "celery -A tasks beat -s first", "celery -A tasks beat -s next"],
    "django-celery-beat": [WORKER, "celery -A tasks beat --scheduler django"],
}
BEAT_SETTINGS = """
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "beat.db"}}
INSTALLED_APPS = ["django_celery_beat"]
TIME_ZONE = "Europe/Berlin"
"""
RUNS = "SELECT left(key, 10) || ' ' || outcome FROM holdfast.holdfast_runs ORDER BY 1"
FAIL_ONCE = """CREATE SEQUENCE attempt;
    ALTER TABLE invoice ADD CHECK (billed IS NULL OR nextval('attempt') > 1)"""

pytestmark = pytest.mark.full


@contextlib.contextmanager
def running(command, env):
    with subprocess.Popen(command, env=env, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def set_day(day):
    os.symlink(DAYS[day], "day.new")
    os.replace("day.new", "day")


def calls_of(day):
    lines = [line.split() for line in Path("calls").read_text().splitlines()]
    return [line[1:] for line in lines if line[0] == DAYS[day]]


@pytest.fixture
def examples(installed_wheel, lockdb, backend):  # noqa: F811
    """Install the package, the examples and the gate. Return their variables."""
    text = TEXT
    for written, changed in CHANGES.items():
        assert written in text
        text = text.replace(written, changed)
    if backend.startswith("psycopg2"):
        page.write("psycopg.py", "raise ImportError")
        text = text.replace("import psycopg\n", "import psycopg2 as psycopg\n")
        text = text.replace("connection.execute", "connection.cursor().execute")
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", text, re.S):
        page.write(name, code)
    lockdb.sql("CREATE TABLE invoice (billed text); INSERT INTO invoice VALUES (NULL)")
    env = {
        "PATH": "",
        "DATABASE_URL": lockdb.address,
        "CELERY_BROKER_URL": resource("REDIS") + "/9",
        "CELERY_RESULT_BACKEND": resource("REDIS") + "/9",
    }
    run_python("import install, tasks; tasks.app.control.purge()", env)
    page.write("billing.py", Path("billing.py").read_text() + BILLING_SUFFIX)
    set_day("monday")
    return env


def retry_in_celery():
    """Change the task as the page says for a job that is safe to repeat."""
    (decorator,) = re.findall(r"`(@app\.task\(.*?)`", TEXT)
    code = Path("tasks.py").read_text().replace("@app.task", decorator)
    page.write("tasks.py", code.replace("skip_running", "retry_failed"))


def run_python(code, env):
    command = ["env/bin/python", "-c", code]
    return subprocess.check_output(command, env=env, text=True, timeout=3 * PATIENCE)


def module(command, env):
    return running(["env/bin/python", "-m", *command.split()], env)


@pytest.mark.parametrize("backend", ["psycopg", "psycopg2-pooled"])
@pytest.mark.parametrize("runner", REPLICAS)
def test_a_job_runs_once_among_replicas(examples, lockdb, runner):
    env = examples
    page.write("web.py", "import scheduler\napp = print")
    page.write("hooks.py", "def post_worker_init(worker):\n    import scheduler")
    page.write("calls", "")
    if runner == "django-celery-beat":
        page.write("settings.py", BEAT_SETTINGS)
        env["DJANGO_SETTINGS_MODULE"] = "settings"
        migrate = "django.core.management.execute_from_command_line(['', 'migrate'])"
        run_python(f"import django.core.management; {migrate}", env)
    set_day("friday")
    with contextlib.ExitStack() as cleanup:
        for command in REPLICAS[runner]:
            cleanup.enter_context(module(command, env))
        for day in ("monday", "tuesday"):
            set_day(day)
            until(lambda: len({pid for pid, _ in calls_of(day)}) >= 2)
            until(lambda: "True" in [ran for _, ran in calls_of(day)])
    for day in ("monday", "tuesday"):
        assert [ran for _, ran in calls_of(day)].count("True") == 1
    (billed,) = lockdb.sql("SELECT billed FROM invoice")
    assert billed in (DAYS["friday"], DAYS["monday"])


@pytest.mark.parametrize("backend", ["psycopg"])
def test_celerys_retry_finishes_the_job(examples, lockdb):
    lockdb.sql(FAIL_ONCE)
    retry_in_celery()
    with module(WORKER, examples):
        assert [run_python(SEND, examples) for _ in range(2)] == ["True\n", "False\n"]
    assert lockdb.sql("SELECT billed FROM invoice") == ["2024-01-08"]
    assert lockdb.sql(RUNS) == ["2024-01-08 failed", "2024-01-08 succeeded"]


@pytest.mark.parametrize("backend", ["psycopg"])
def test_jobs_survive_a_restart_of_a_minute(examples, lockdb, pool):
    retry_in_celery()
    start = "import tasks; print(tasks.run_billing())"
    tuesday = examples | {"DAY": DAYS["tuesday"]}
    blocker = psycopg.connect(lockdb.direct)
    with module(WORKER, examples), contextlib.closing(blocker):
        blocker.execute("SELECT FROM invoice FOR UPDATE")
        interrupted = pool.submit(run_python, SEND, examples)
        blocked = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'transactionid'"
        until(lambda: lockdb.sql(blocked))
        lockdb.cluster.crash()
        try:
            late = pool.submit(run_python, start, tuesday)
            time.sleep(60)
        finally:
            lockdb.cluster.start()
        assert interrupted.result(PATIENCE) == late.result(PATIENCE) == "True\n"
    assert lockdb.sql("SELECT billed FROM invoice") != [None]
    # A run that had not kept its lock would be recorded as lost.
    expected = ["2024-01-08 failed", "2024-01-08 succeeded", "2024-01-09 succeeded"]
    assert lockdb.sql(RUNS) == expected


@pytest.mark.parametrize("backend", ["psycopg"])
def test_the_password_comes_from_a_file(examples, lockdb):
    lockdb.sql(holdfast.engine_install_sql(job_roles=["app"]))
    page.write("db-password", PASSWORD + "\n")
    env = examples | {"DATABASE_URL": lockdb.cluster.url(lockdb.database, "app")}
    assert run_python(ROTATING, env) == "True\n"


@pytest.mark.parametrize("backend", ["psycopg"])
def test_elect_runs_another_language(lockdb, tmp_path):
    command = 'HOLDFAST_ENGINE="$DATABASE_URL" holdfast elect scheduler'
    command += " -- node scheduler.js"
    script = "require('fs').symlinkSync(process.env.HOLDFAST_TOKEN, 'token')"
    page.write("scheduler.js", script)
    os.symlink(resource("BINARY"), "holdfast")
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DATABASE_URL": lockdb.direct}
    with running(["sh", "-c", command], env):
        until(lambda: os.path.islink("token"))
    assert os.readlink("token").endswith(".scheduler")
