"""Runs the real server and CLI for the tests."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import releases

PACKAGE = Path(__file__).resolve().parents[1]
OLDEST_LIBRARIES = PACKAGE / ".venv/oldest"  # make venv installs them
REPOSITORY = PACKAGE.parents[1]
PATIENCE = 120  # seconds; reached only by tests that fail


def resource(name):
    """Return the address or path of something that the Go test provides.

    Each worker has its own Redis and S3, because the manual's examples use fixed keys.
    """
    value = os.environ[f"HOLDFAST_TEST_{name}"]
    if name in ("REDIS", "S3"):
        worker = os.getenv("PYTEST_XDIST_WORKER", "gw0")
        return value.split()[int(worker.removeprefix("gw"))]
    return value


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.01)
    return result


@contextlib.contextmanager
def reserved_address():
    """Yield an address that refuses connections, and that only this test can take."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reservation.getsockname()[1]}"


def in_full_tier(*values):
    """Return parameters that the required tier leaves out."""
    return [pytest.param(value, marks=pytest.mark.full) for value in values]


def executable(released=False):
    return releases.binary() if released else resource("BINARY")


def cli(*args, check=True, released=False, **options):
    command = [executable(released), *map(str, args)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=PATIENCE, **options
    )
    assert not check or done.returncode == 0, done.stderr
    return done


def imports():
    """Return the start of a program whose clients use the test's backend."""
    return "import holdfast\n" + os.getenv("HOLDFAST_TEST_SELECT_BACKEND", "")


def start_python(code, **env):
    return subprocess.Popen(
        [sys.executable, "-uc", imports() + textwrap.dedent(code)],
        env={**os.environ, "PYTHONPATH": str(PACKAGE / "src"), **env},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def finish(process):
    """Return the output of a Python program that must succeed."""
    try:
        out, errors = process.communicate(timeout=PATIENCE)
    finally:
        process.kill()
    assert process.returncode == 0, errors
    return out, errors


class Daemon:
    """A holdfast command that listens on a free port of 127.0.0.1."""

    def __init__(self, directory, *args, address="127.0.0.1:0"):
        log = directory / "daemon.log"
        clean = {k: v for k, v in os.environ.items() if not k.startswith("HOLDFAST")}
        with log.open("w") as output:
            self.process = subprocess.Popen(
                [resource("BINARY"), *map(str, args), "--listen", address],
                cwd=directory,
                env=clean,
                stdout=output,
                stderr=output,
            )

        def announced():
            assert self.process.poll() is None, log.read_text()
            return re.search(r" on (127.0.0.1:\d+),", log.read_text())

        try:
            self.address = until(announced)[1]
        except BaseException:
            self.__exit__()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *exc_info):
        self.process.kill()
        self.process.wait()

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        # Its threads can still answer a call until the last one has stopped.
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class Server(Daemon):
    """A single node. Without TLS, the tests inspect it through the JSON API."""

    def __init__(self, directory, *args, **options):
        super().__init__(directory, "serve", *args, **options)

    def call(self, method, **message):
        request = urllib.request.Request(
            f"http://{self.address}/holdfast.v1.LockService/{method}",
            json.dumps(message).encode(),
            {"Content-Type": "application/json"},
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request, timeout=PATIENCE) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                return {"error": json.load(error)}

    def ready(self):
        until(lambda: "error" not in self.call("ListSessions"))
        return self

    def lock(self, name):
        reply = self.call("GetLock", lock=name)
        assert "lock" in reply or reply["error"]["code"] == "not_found", reply
        return reply.get("lock", {})

    def is_free(self, name):
        lock = self.lock(name)
        return not lock.get("holders") and not lock.get("waiters")

    def await_waiters(self, name, count):
        until(lambda: self.lock(name).get("waiters", 0) == count)

    def sessions(self, label):
        found = self.call("ListSessions", pageSize=1000).get("sessions", [])
        return [session for session in found if session.get("label") == label]

    def revoke(self, name, now=False):
        grant = self.lock(name)["holders"][0]["grant"]
        reply = self.call("RevokeGrant", lock=name, grant=grant, by="ann", now=now)
        assert "error" not in reply, reply

    def expel(self, session_id):
        assert self.call("ExpelSession", sessionId=session_id) == {}


@contextlib.contextmanager
def server_in_memory():
    """Run a server whose syncs cost nothing, for tests that make many calls."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        with Server(Path(directory)) as server:
            yield server.ready()
