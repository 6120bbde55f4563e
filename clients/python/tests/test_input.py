"""Input as people write it. An error names its cause, and repeats no value."""

import time

import boto3
import pytest

import holdfast
from holdfast import Schedule, gates
from holdfast._config import credentials
from holdfast._config.input import SettingFile

HUGE = "x" * 1_000_000
TOKEN = f"7@{'7e57' * 8}.{'7e57' * 4}.x0.a"


def refusal(call):
    with pytest.raises((holdfast.Invalid, holdfast.Refused)) as caught:
        call()
    return str(caught.value)


@pytest.mark.parametrize(
    "days, same",
    [("0-7", "0-6"), ("sun-7", "0-6"), ("0-7/2", "0,2,4,6"), ("0-7/7,3", "0,3")],
)
@pytest.mark.parametrize("day_of_month", ["*", "13"])
def test_weekdays_from_0_to_7(days, same, day_of_month):
    given, plain = (Schedule(f"0 3 {day_of_month} * {d}", "UTC") for d in (days, same))
    for second in range(1_800_000_000, 1_800_000_000 + 14 * 86_400, 86_400):
        assert given._occurrence(second) == plain._occurrence(second)
    assert given._is(plain, time.time())


@pytest.mark.parametrize("days", ["0-sun", "sun-sun", "7-7", "7-0", "10-7"])
def test_other_ranges_of_sundays_are_refused(days):
    assert days in refusal(lambda: Schedule(f"0 3 * * {days}", "UTC"))


@pytest.mark.parametrize(
    "text, cause",
    [
        ("s3cr3t\n", "control character U+000A"),
        ("s3cr3t\ud800", "not valid Unicode"),
        ("s3cr3t" * 1000, "has 6000 bytes"),
        (b"s3cr3t", "of type bytes"),
    ],
    ids=["control", "surrogate", "long", "bytes"],
)
def test_a_bad_text_is_refused_with_its_cause(client, name, text, cause):
    """These said only that the value was of type str."""
    with client.lock(name) as grant:
        for call in (
            lambda: holdfast.Client(label=text),
            lambda: grant.sign(text),
            lambda: gates.SQLiteGate("shop.db", text),
            lambda: gates.PostgresGate(print, schema=text),
            lambda: gates.PostgresGate.install_sql(text),
            lambda: gates.MySQLGate(print, schema=text),
            lambda: holdfast.engine_install_sql(job_roles=[text]),
        ):
            assert cause in refusal(call) and "s3cr3t" not in refusal(call)


def test_other_values_of_the_right_type_name_their_cause(client):
    gate = gates.PostgresGate(print)
    assert "Unicode" in refusal(lambda: client.lock("a", value="\ud800"))
    assert "character" in refusal(lambda: gate.install_sql("Shop"))
    assert "unknown" in refusal(lambda: gate.fenced(None, TOKEN, isolation="strict"))


def test_a_huge_value_is_not_repeated(client):
    for call in (
        lambda: client.lock("a", limit=10**4000),
        lambda: client.lock("a", max_hold=10**5000),
        lambda: client.lock(HUGE),
        lambda: Schedule("@daily", HUGE),
        lambda: Schedule(HUGE, "UTC"),
        lambda: holdfast.Client(["a." * 10_000 + "a"] * 2),
        lambda: holdfast.Client(auth_token_file=f"/tmp/{HUGE}"),
        lambda: holdfast.Client(engine=f"postgres://{HUGE}@db"),
        lambda: holdfast.Client(engine=f"postgres://db/shop?ssl{HUGE}=1"),
        lambda: gates.FileGate(HUGE),
        lambda: gates.S3Gate(boto3.client("s3"), "shop", HUGE),
        lambda: gates.HttpGate("http://shop", headers={HUGE: "\n"}),
    ):
        assert len(refusal(call)) < 300
    client.acquire("a", wait=10**400).release()


@pytest.mark.parametrize("line", ['"s3cr3t"', '"ann:s3cr3t"', "ann:'s3cr3t'", "s3cr3t"])
def test_a_bearer_token_loses_its_quotes(tmp_path, line):
    (tmp_path / "token").write_text(line + "\n")
    assert credentials._read_token(SettingFile("file", "token")) == "s3cr3t"


def test_quotes_are_removed_or_named():
    assert "db/shop" in repr(holdfast.Client(engine='"postgres://db/shop"'))
    assert gates.HttpGate('"http://shop"')._url.hostname == "shop"
    for call in (
        lambda: holdfast.stamp(f'"{TOKEN}"'),
        lambda: holdfast.Client(engine="'dbname=shop password='a b''"),
        lambda: holdfast.Client('"db:7433'),
        lambda: gates.FileGate('"report.json"'),
    ):
        assert "quote" in refusal(call)
    assert holdfast.stamp(TOKEN)
