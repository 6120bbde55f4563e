"""Runs the Celery program of the page "Task queues" with a real worker."""

import contextlib
import os
import signal
import subprocess
import sys
import uuid
from pathlib import Path

import page
import pytest
from support import PATIENCE, REPOSITORY, resource, until

(TASKS,) = page.blocks_of((REPOSITORY / "docs/guides/task-queues.md").read_text())
# The first attempt at an order does what the end of its number says.
SHOP = """
import os, pathlib, signal

def send_receipt(order):
    started = pathlib.Path(f"started-{order}")
    if not started.exists():
        started.touch()
        if order.endswith("dies"):
            os.kill(os.getpid(), signal.SIGKILL)
        if order.endswith("fails"):
            raise OSError("the mail server is down")
    with open("sent", "a") as sent:
        print(order, file=sent)
"""
SEND = """
import sys, tasks
for _ in range(2):
    result = tasks.receipt.delay(sys.argv[1])
    error = result.get(propagate=False)
    print(type(error).__name__ if result.failed() else result.state)
"""
WORKER = "celery -A tasks worker --pool prefork -c1 --without-mingle --without-gossip"


@contextlib.contextmanager
def worker():
    command = [sys.executable, "-m", *WORKER.split()]
    with subprocess.Popen(command, start_new_session=True) as process:
        try:
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def send_twice(server, order):
    """Return how Celery has recorded the two tasks."""
    command = [sys.executable, "-c", SEND, order]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as sender:
        try:
            if order.endswith("dies"):
                until(Path(f"started-{order}").exists)
                server.revoke(f"receipt/{order}", now=True)
            return sender.communicate(timeout=PATIENCE)[0].split()
        finally:
            sender.kill()


@pytest.mark.parametrize("retry_failed", [False, True])
def test_a_task_is_done_or_reported_as_failed(server, monkeypatch, retry_failed):
    queue = uuid.uuid4().hex
    tasks = TASKS.replace("Client()", "Client(ttl=600)")
    if retry_failed:
        tasks = tasks.replace("wait=600", "wait=600, retry_failed=True")
    page.write("tasks.py", f"{tasks}\napp.conf.task_default_queue = {queue!r}\n")
    page.write("shop.py", SHOP)
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY / "clients/python/src"))
    monkeypatch.setenv("CELERY_BROKER_URL", resource("REDIS") + "/10")
    monkeypatch.setenv("CELERY_RESULT_BACKEND", resource("REDIS") + "/10")
    works, fails, dies = (f"{queue}-{end}" for end in ("works", "fails", "dies"))
    later = "SUCCESS" if retry_failed else "Closed"
    with worker():
        assert send_twice(server, works) == ["SUCCESS", "SUCCESS"]
        assert send_twice(server, fails) == ["OSError", later]
        assert send_twice(server, dies) == [later, later]
    sent = Path("sent").read_text().split()
    assert sent == ([works, fails, dies] if retry_failed else [works])
