"""uWSGI forks and starts threads from C, without telling Python."""

import os
import re
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest
from support import PACKAGE, PATIENCE, until


@pytest.mark.full
@pytest.mark.parametrize("processes, preloads", [("1", False), ("2", True)])
def test_every_request_gets_the_lock(name, pool, tmp_path, processes, preloads):
    """A worker's threads reused the IDs of its parent's, and counted as the client's.

    Its first thread also seemed to be alone, so any holder counted as that thread.
    """
    log = tmp_path / "uwsgi.log"
    command = [
        Path(sys.executable).with_name("pyuwsgi"),
        *"--master --threads 2 --need-app".split(),
        *("--processes", processes),
        *("--http-socket", "127.0.0.1:0"),
        *("--wsgi-file", PACKAGE / "tests/uwsgi_app.py"),
        *("--pythonpath", PACKAGE / "src"),
    ]
    env = {**os.environ, "NAME": name, "LOCK_WHILE_LOADING": str(preloads)}
    with log.open("w") as output:
        uwsgi = subprocess.Popen(
            command, env=env, stdout=output, stderr=output, start_new_session=True
        )

    def address():
        assert uwsgi.poll() is None, log.read_text()
        return re.search(r"bound to TCP address (127.0.0.1:\d+)", log.read_text())

    def get(url):
        with urllib.request.urlopen(url, timeout=PATIENCE) as response:
            return response.read().decode()

    try:
        answers = set(pool.map(get, [f"http://{until(address)[1]}/"] * 60))
    finally:
        os.killpg(uwsgi.pid, signal.SIGKILL)
        uwsgi.wait()
    assert answers == {"locked"}
