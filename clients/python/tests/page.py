"""The examples of the Python pages. One that starts with "# NAME.py" is that file."""

import re
import subprocess
import urllib.parse
from pathlib import Path

from support import PATIENCE, REPOSITORY

_PAGES = (
    "clients/python.md",
    "clients/python-django.md",
    "clients/python-postgresql.md",
    "clients/python-mysql.md",
    "guides/whole-job.md",
)
TEXT = "".join((REPOSITORY / "docs" / name).read_text() for name in _PAGES)
_BLOCKS = re.findall(r"```python\n(.*?)```", TEXT, re.S)
FILES = {m[1]: block for block in _BLOCKS if (m := re.match(r"# (\S+\.py)\n", block))}
(MIGRATION_METHOD,) = (block for block in _BLOCKS if block.startswith("def apply("))
# The other examples continue each other.
SCRIPT = [b for b in _BLOCKS if b not in FILES.values() and b != MIGRATION_METHOD]
COMMANDS = re.findall(r"```sh\n(holdfast .*?)```", TEXT, re.S)


def write(name, text):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def patient(example):
    """Keep a stall of the machine from ending a transaction or a wait."""
    return re.sub(r"\b(idle|wait)=\d+", r"\1=600", example)


def write_example(name):
    write(name, patient(FILES[name]))


def run(*args):
    done = subprocess.run(args, capture_output=True, text=True, timeout=PATIENCE)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def plain_url(dsn):
    """Return a URL that every driver accepts."""
    return urllib.parse.urlsplit(dsn)._replace(scheme="postgresql", query="").geturl()
