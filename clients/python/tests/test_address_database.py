"""With db=prod, the locks were silently kept in the user's default database."""

import json
import re

import pytest
from support import REPOSITORY

import holdfast

TABLE = REPOSITORY / "clients/conformance/testdata/postgresql-addresses.json"
CASES = json.loads(TABLE.read_text())["without_database"]["cases"]


@pytest.fixture(autouse=True)
def no_defaults(monkeypatch):
    for variable in ("PGDATABASE", "PGSERVICE", "PGHOST", "PGPORT", "PGUSER"):
        monkeypatch.delenv(variable, raising=False)


def check(address, shown):
    if shown is None:
        holdfast.Client(engine=address).close()
        return
    message = f"names no database; any existing locks .* write {re.escape(shown)},"
    with pytest.raises(holdfast.Invalid, match=message) as caught:
        holdfast.Client(engine=address)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("case", CASES, ids=range(len(CASES)))
def test_the_cases_that_all_clients_share(case, monkeypatch):
    for variable, value in case.get("env", {}).items():
        monkeypatch.setenv(variable, value)
    check(case["address"], case.get("shown"))


@pytest.mark.parametrize(
    "address, variable, shown",
    [
        ("service=named db=other", None, None),
        ("host=db db=other", "named", None),
        ("service=unnamed", None, "postgres://app@db:5432/app"),
        ("service=unnamed dbname=shop", None, None),
        ("service=elsewhere db=other", None, None),
        ("host=::1,/run port=7 user=a", None, "postgres://a@[::1]:7,%2Frun:7/a"),
        ({"OPTIONS": {"service": "named"}}, None, None),
        ({"OPTIONS": {"service": "unnamed"}}, None, "postgres://app@db:5432/app"),
    ],
)
def test_other_forms(address, variable, shown, monkeypatch, tmp_path):
    path = tmp_path / "services"
    path.write_text("[named]\ndbname=shop\n[unnamed]\nhost=db\nuser=app\n")
    monkeypatch.setenv("PGSERVICEFILE", str(path))
    if variable:
        monkeypatch.setenv("PGSERVICE", variable)
    check(address, shown)
