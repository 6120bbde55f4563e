"""Runs the PostgreSQL examples of the last release on the current schema."""

import os
import re
import shutil
import sys
import textwrap
from pathlib import Path

import page
import pytest
import releases
from support import PACKAGE, resource
from test_frameworks import manage, rows, serving_api

# A stall of the machine must not end a transaction.
BEFORE = """
import holdfast.gates
holdfast.gates.PostgresGate.__init__.__kwdefaults__["idle"] = 600
client = holdfast.Client(ttl=600)
"""


@pytest.fixture(params=["released client", "current client"])
def pages(request, database, monkeypatch):
    """The text of the release's pages, after running their install commands."""
    tree = releases.tree()
    package = PACKAGE if request.param == "current client" else tree / "clients/python"
    monkeypatch.setenv("PYTHONPATH", str(package / "src"))
    monkeypatch.setenv("DATABASE_URL", page.plain_url(database))
    paths = sorted((tree / "docs").rglob("*python*.md"))
    text = "".join(path.read_text() for path in paths)
    os.makedirs("shop/migrations")
    for arguments in re.findall(r"```sh\nholdfast (gate sql .*?)```", text, re.S):
        page.run("sh", "-ec", f'"$0" {arguments}', resource("BINARY"))
    return text


def test_scripts(pages, database):
    script = [b for b in page.blocks_of(pages) if "arm=[gate]" in b and b[0] != "#"]
    page.run(sys.executable, "-c", "\n".join([BEFORE, *script]))
    query = "SELECT balance, paid FROM account, invoice ORDER BY account.id"
    assert rows(database, query) == [(70, True), (130, True)]


def test_django_and_fastapi(pages, monkeypatch):
    project = releases.tree() / "clients/python/tests/django_project"
    shutil.copytree(project, ".", dirs_exist_ok=True)
    for block in page.blocks_of(pages):
        if match := re.match(r"# (\S+\.py)\n", block):
            page.write(match[1], page.patient(block))
        elif block.startswith("def apply("):
            (path,) = Path("shop/migrations").glob("*_note_not_null.py")
            with path.open("a") as migration:
                migration.write(textwrap.indent(block, "    "))
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    assert "Ran 8 tests" in manage("test", "--noinput", "shop.tests.InTransaction")
    with serving_api() as post:
        assert post("/accounts/7/deposit", 3) == [101, 102, 103]


@pytest.mark.parametrize("backend", ["psycopg"])
def test_the_page_without_a_server(lockdb, monkeypatch):
    text = (releases.tree() / "docs/clients/python.md").read_text()
    files = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", text, re.S))
    for name, code in files.items():
        # A daily job could begin its next occurrence between the two calls below.
        page.write(name, page.patient(code).replace("0 3 * * *", "0 3 1 1 *"))
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))
    monkeypatch.setenv("DATABASE_URL", lockdb.address)
    lockdb.sql("CREATE TABLE invoice (billed text); INSERT INTO invoice VALUES (NULL)")
    shown = page.output_of(text, "# example.py\n" + files["example.py"])
    assert page.run(sys.executable, "example.py") == shown
    job = "import install, scheduler, tasks; print(tasks.run_billing())"
    outputs = [page.run(sys.executable, "-c", job) for _ in "12"]
    assert [output.splitlines()[0] for output in outputs] == ["True", "False"]
    assert lockdb.sql("SELECT count(billed) FROM invoice") == [1]
