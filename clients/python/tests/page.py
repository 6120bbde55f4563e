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
    "guides/whole-job.md",
)
_FILE_NAME = re.compile(r"# (\S+\.py)\n")


def blocks_of(text):
    return re.findall(r"```python\n(.*?)```", text, re.S)


def script_of(text):
    """Return the examples that continue each other."""
    blocks = [block for block in blocks_of(text) if not _FILE_NAME.match(block)]
    return [block for block in blocks if not block.startswith("def apply(")]


def output_of(text, example):
    """Return the block after this example if it shows output, or else ""."""
    section = text.partition(f"```python\n{example}```")[2]
    block = re.search(r"```(\w+)\n(.*?)```", section, re.S)
    return block[2] if block and block[1] == "text" else ""


def without_tokens(output):
    """Hide the numbers of tokens, which depend on the server's earlier grants."""
    return re.sub(r"token \d+", "token N", output)


def commands_of(text):
    return re.findall(r"```sh\n(holdfast .*?)```", text, re.S)


def text_in(tree):
    return "".join((tree / "docs" / name).read_text() for name in _PAGES)


TEXT = text_in(REPOSITORY)
_BLOCKS = blocks_of(TEXT)
FILES = {m[1]: block for block in _BLOCKS if (m := _FILE_NAME.match(block))}
(MIGRATION_METHOD,) = (block for block in _BLOCKS if block.startswith("def apply("))
SCRIPT = script_of(TEXT)
COMMANDS = commands_of(TEXT)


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
