"""A run-once call with a schedule. Keys that users made skipped a run each autumn."""

import asyncio
import hashlib
import json
import os
import subprocess
import sys
import time
from datetime import datetime
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from engine import VARIANTS
from freezegun import freeze_time
from support import PACKAGE, PATIENCE, REPOSITORY, Server, cli, in_full_tier, until

import holdfast
import holdfast.testing
from holdfast import Schedule
from holdfast._occurrence import Occurrence, is_overdue
from holdfast._runtime.callbacks import await_callbacks

TESTDATA = REPOSITORY / "clients/conformance/testdata"
TABLE = json.loads((TESTDATA / "schedules.json").read_text())
ZONE = "Asia/Tokyo"
# No test meets a second occurrence of these.
YEARLY, EDITED = "7 0 1 1 *", "8 0 1 1 *"
# A host whose tzdata puts Tokyo an hour behind.
OTHER_RULES = {"ZONEINFO": str(TESTDATA / "other-rules")}
STOPPED_FOR_THREE_DAYS = """
    UPDATE holdfast.holdfast_schedule
    SET last_success = now() - interval '3 days', restarted = NULL
"""

SERVICES = ["server", VARIANTS[0], *in_full_tier(VARIANTS[1])]
on_services = pytest.mark.parametrize("backend", SERVICES)
both_styles = pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])


def cases(section):
    assert TABLE[section]["cases"]
    return TABLE[section]["cases"]


def call(client, name, cron, work=id, is_async=False, **options):
    async def work_async(grant):
        work(grant)

    schedule = Schedule(cron, ZONE)
    if is_async:
        run = client.run_once_for_async(name, schedule, work_async, **options)
        return asyncio.run(run)
    return client.run_once_for(name, schedule, work, **options)


def line_works(name, wait="--no-wait", **env):
    flags = wait, "--schedule", YEARLY, "--time-zone", ZONE
    done = cli("run", name, *flags, "--", "echo", "working", env=os.environ | env)
    return "working" in done.stdout


def job(name, **options):
    return cli("job", "list", name, "-o", "json", **options).stdout


@pytest.fixture
def client(server):
    """A client that was given no TTL."""
    with holdfast.Client() as client:
        yield client


@pytest.mark.parametrize("section", ["usual", "unusual"])
def test_occurrences_are_the_commands(section):
    wrong = []
    for cron, zone, now, *expected in cases(section):
        try:
            due = Occurrence(Schedule(cron, zone), now)
        except holdfast.Invalid:
            assert section == "unusual", cron
            continue
        if [due.at, due.next, due.remember(None) or 0, due.ttl()] != expected:
            wrong.append((cron, zone, now))
    assert wrong == []


def test_wrong_schedules_are_refused():
    for cron, zone in [*cases("refused"), (None, "UTC"), ("@daily", None)]:
        with pytest.raises(holdfast.Invalid):
            Schedule(cron, zone)
            pytest.fail(f"{cron!r} in {zone!r} was accepted")


@pytest.mark.parametrize("row", [1, *in_full_tier(0, 2)])
def test_each_hour_of_a_year_has_the_commands_key(row):
    zone, first, last, count, digest = cases("hourly")[row]
    schedule = Schedule("0 * * * *", zone)
    keys = [
        Occurrence(schedule, now).key + "\n"
        for now in range(first, last + 1, 1800)
        if datetime.fromtimestamp(now, ZoneInfo(zone)).minute == 0
    ]
    assert len(set(keys)) == count
    assert hashlib.sha256("".join(keys).encode()).hexdigest() == digest


def test_twins_are_the_commands():
    for cron, zone, now, key, theirs, is_twin in cases("twins"):
        run = {"key": key, "schedule": theirs}
        twin = Occurrence(Schedule(cron, zone), now).find_twin([run])
        assert (twin is not None) == is_twin, (cron, run)


def test_remedies_are_the_commands():
    for own, cron, zone, earlier, action in cases("declarations"):
        due = Occurrence(Schedule(own, "UTC"), time.time())
        runs = [{"schedule": str(due.schedule), "outcome": "running"}]
        runs += [{"schedule": schedule, "outcome": "failed"} for schedule in earlier]
        declared = {"cron": cron, "timeZone": zone, "automaticGrace": True}
        assert due.remedy(declared, runs) == action, (declared, earlier)
        wanted = "keep" if due.is_declared_as(declared) else "replace"
        assert due.remedy(declared | {"provisional": True}, runs) == wanted
        for operators in ({"automaticGrace": False}, {"failures": "per-key"}):
            assert due.remedy(declared | operators, runs) != "replace"


def test_a_running_job_is_overdue_after_two_occurrences_and_an_hour():
    daily = {"schedule": {"cron": "@daily", "timeZone": "UTC"}, "expectedAfterMs": 5000}
    assert not is_overdue(daily, 2 * 86400 + 3600)
    assert is_overdue(daily, 2 * 86400 + 3601)


def test_the_error_names_the_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "croniter", None)
    with pytest.raises(holdfast.Invalid, match=r"holdfast-client\[schedule\]"):
        Schedule("@daily", "UTC")


@both_styles
def test_the_double_runs_each_occurrence_once(is_async):
    service, ran = holdfast.testing.Service(), []

    def work(grant):
        ran.append(grant.occurrence.isoformat())

    with service.client() as first, service.client() as second:
        for now in ("2024-01-01 14:59:57", "2024-01-02 03:00", "2024-01-02 15:00"):
            for client in (first, second):
                with freeze_time(now, tick=False, real_asyncio=True):
                    call(client, "job", "@daily", work, is_async, skip_running=True)
        assert ran == ["2024-01-02T00:00:00+09:00", "2024-01-03T00:00:00+09:00"]
        with pytest.raises(holdfast.LockLost):
            call(first, "lost", YEARLY, lambda _: service.lose("lost"), is_async)


def test_the_wait_ends_at_the_next_occurrence():
    service = holdfast.testing.Service()
    with service.client() as client, service.client(ttl=3600) as holder:
        with holder.lock("job"), freeze_time("2024-01-01 00:00:54"):
            due = Occurrence(Schedule("* * * * *", "UTC"), time.time())
            assert [due.limit_wait(wait) for wait in (0, 2, 600)] == [0, 2, 6]
            with pytest.raises(holdfast.Busy):
                call(client, "job", "* * * * *")


@both_styles
def test_only_the_scheduled_call_has_another_ttl(client, name, is_async):
    def work(grant):
        assert grant.remaining() > 150
        with pytest.raises(holdfast.HeldByYou):
            key = Occurrence(Schedule(YEARLY, ZONE), time.time()).key
            client.run_once_for(name, key, id)
        with client.lock(name + "/other") as other:
            assert other.remaining() <= 15 and other.occurrence is None

    def work_with_given_ttl(grant):
        assert grant.remaining() <= 100

    assert call(client, name, YEARLY, work, is_async)
    with holdfast.Client(ttl=100) as given:
        assert call(given, name, EDITED, work_with_given_ttl, is_async)


def test_the_work_cannot_take_its_own_lock(client, name):
    def work(grant):
        with pytest.raises(holdfast.HeldByYou), client.lock(name):
            pass

    assert call(client, name, YEARLY, work)


@pytest.mark.parametrize(
    "now, count", [("01 14:59:54", 1), ("01 14:59:55", 0), ("01 15:00:59", 0)]
)
def test_a_start_that_does_not_fit_is_logged(caplog, now, count):
    with holdfast.testing.Service().client() as client, freeze_time("2024-01-" + now):
        assert call(client, "job", "@daily")
    await_callbacks(PATIENCE)
    named = ["occurrence 2023-12-31T15:00:00Z" in text for text in caplog.messages]
    assert named == count * [True]


def test_a_short_remember_outlasts_the_occurrence():
    due = Occurrence(Schedule("@hourly", "UTC"), time.time())
    assert [due.remember(given) for given in (60, 7200)] == [3600, 7200]


def test_a_closed_client_opens_no_session_for_a_schedule(client, name):
    client.close()
    with pytest.raises(holdfast.Invalid, match="closed"):
        call(client, name, YEARLY)


def test_close_waits_for_a_scheduled_job(client, name, pool):
    steps = []

    def work(grant):
        steps.append("started")
        until(lambda: grant._state.closed)
        time.sleep(0.3)
        steps.append("ended")

    result = pool.submit(call, client, name, YEARLY, work)
    until(lambda: steps)
    client.close(grace=PATIENCE)
    assert steps == ["started", "ended"] and result.result(PATIENCE)


def test_a_scheduled_job_can_close_its_client(client, name):
    assert call(client, name, YEARLY, lambda _: client.close(grace=10 * PATIENCE))


@on_services
@both_styles
def test_a_program_and_the_command_exclude_each_other(client, name, is_async):
    assert call(client, name, YEARLY, is_async=is_async)
    assert YEARLY in job(name) and '"declared":true' in job(name)
    assert not line_works(name)
    assert line_works(name + "2")
    assert not call(client, name + "2", YEARLY, is_async=is_async)


def test_the_first_use_of_a_database_declares_the_job(lockdb, client, caplog):
    assert call(client, "job", YEARLY)
    assert YEARLY in job("job")
    await_callbacks(PATIENCE)
    assert [text for text in caplog.messages if "does not fit" not in text] == []


@on_services
@both_styles
def test_an_edit_replaces_only_a_runs_declaration(client, name, is_async):
    call(client, name, YEARLY, is_async=is_async)
    with pytest.raises(ZeroDivisionError):
        call(client, name, "*/10 * * * *", lambda _: 1 / 0, is_async)
    assert "*/10 * * * *" in job(name) and '"overdue":false' in job(name)

    cli("job", "set", name, "--schedule=9 0 1 1 *", "--time-zone", ZONE, "--grace=auto")
    assert call(client, name, EDITED, is_async=is_async)
    assert "9 0 1 1 *" in job(name)


@pytest.mark.parametrize("cron, restarts", [("@daily", False), (YEARLY, True)])
def test_an_edit_does_not_hide_that_a_job_is_overdue(lockdb, client, cron, restarts):
    call(client, "job", cron)
    lockdb.sql(STOPPED_FOR_THREE_DAYS)
    call(client, "job", EDITED)
    query = """SELECT restarted IS NOT NULL FROM holdfast.holdfast_schedule
        WHERE cron = %s"""
    assert lockdb.sql(query, EDITED) == [restarts]


@on_services
def test_a_host_with_other_rules_has_run_the_occurrence(client, name):
    assert line_works(name, **OTHER_RULES)
    assert not call(client, name, YEARLY)


@on_services
@both_styles
def test_that_host_runs_it_while_the_call_is_queued(
    server, client, name, pool, is_async
):
    armed = []  # the call armed its gates before it looked at the other runs
    arm = [SimpleNamespace(arm=armed.append)]
    with holdfast.Client(ttl=300) as other, other.lock(name):
        line = pool.submit(line_works, name, "--wait=5m", **OTHER_RULES)
        server.await_waiters(name, 1)
        program = pool.submit(call, client, name, YEARLY, is_async=is_async, arm=arm)
        server.await_waiters(name, 2)
    assert line.result(PATIENCE) and not program.result(PATIENCE)
    assert not armed


@on_services
@both_styles
def test_an_occurrence_behind_other_work_counts_as_failed(client, name, is_async):
    with holdfast.Client(ttl=300) as other, other.lock(name):
        with pytest.raises(holdfast.Busy):
            call(client, name, YEARLY, is_async=is_async, wait=1)
    assert '"failed_key_count":1' in job(name)
    assert call(client, name, YEARLY)
    assert '"failed_key_count":0' in job(name)


def test_the_lock_right_and_a_short_ttl_quota_are_enough(tmp_path, monkeypatch, pool):
    for identity in ("ops", "cron"):
        (tmp_path / identity).write_text(f"{identity}-0123456789abcdef")
    with Server(tmp_path) as server:
        monkeypatch.setenv("HOLDFAST_SERVER", server.ready().address)
        cli("auth", "apply", TESTDATA / "ttl-quota.yaml")
        monkeypatch.setenv("HOLDFAST_AUTH_TOKEN_FILE", "ops")
        with holdfast.Client(auth_token_file="cron") as client:
            assert call(client, "job", YEARLY) and call(client, "job", EDITED)
        assert EDITED in job("job")

        # An outage at the tick hid the quota, and every replica's session was refused.
        monkeypatch.setattr("holdfast._scheduled._LOOK_SECONDS", 0.5)
        for is_async in (False, True):
            with holdfast.Client(auth_token_file="cron") as client:
                server.pause()
                try:
                    ran = pool.submit(call, client, f"{is_async}", YEARLY, id, is_async)
                    until(lambda: len(client._states.in_use()) > 1)
                finally:
                    server.resume()
                assert ran.result(PATIENCE)


def due_now():
    """Return two schedules that have both just been due."""
    at = datetime.now(ZoneInfo(ZONE))
    return f"{at.minute} * * * *", f"{at.minute} {at.hour} * * *"


@on_services
@both_styles
def test_a_second_schedule_is_not_skipped_in_silence(client, name, is_async):
    hourly, daily = due_now()
    assert call(client, name, hourly, is_async=is_async)
    assert not call(client, name, hourly, is_async=is_async)
    assert '"failed_key_count":0' in job(name)
    with pytest.raises(holdfast.Closed, match="a name of its own"):
        call(client, name, daily, is_async=is_async)
    assert '"failed_key_count":1' in job(name)


@on_services
def test_skip_running_reports_a_second_schedule(client, name):
    hourly, daily = due_now()

    def work(grant):
        with holdfast.Client() as other:
            assert not call(other, name, daily, skip_running=True)

    assert call(client, name, hourly, work)
    assert "(skipped)" in job(name)


def test_other_expressions_displace_a_call_on_any_host():
    """Each container has a host name of its own. Only zones may differ among hosts."""
    midnight = int(datetime(2024, 1, 1, tzinfo=ZoneInfo(ZONE)).timestamp())
    due = Occurrence(Schedule("0 0 * * *", ZONE), midnight)
    run = {"key": due.key, "host": "here", "schedule": str(Schedule("0 * * * *", ZONE))}
    assert due.find_displacer([run], "here") == run
    assert due.find_displacer([run], "there") == run
    run["schedule"] = "TZ=Asia/Dubai @daily"
    assert due.find_displacer([run], "here") == run
    assert due.find_displacer([run], "there") is None
    assert due.find_displacer([run | {"host": ""}], "") is None


@pytest.mark.parametrize(
    "image, zone, wanted",
    [
        ("Etc/UTC", "UTC", "TZ=UTC 0 2 * * * 2027-01-15T02:00:00Z"),
        ("Etc/UTC", "Asia/Tokyo", "2027-01-14T17:00:00Z"),
        ("Europe/Berlin", "Europe/Berlin", "another zone's rules"),
    ],
)
def test_the_hosts_zone_is_mounted_over_another(image, zone, wanted):
    """The mount lands on the file to which /etc/localtime links."""
    setup = f"""mount -t tmpfs none /etc &&
        ln -s /usr/share/zoneinfo/{image} /etc/localtime &&
        mount --bind /usr/share/zoneinfo/Asia/Tokyo /etc/localtime && exec "$@" """
    program = f"""
import holdfast._occurrence
schedule = holdfast.Schedule("0 2 * * *", {zone!r})
print(schedule, holdfast._occurrence.Occurrence(schedule, 1_800_000_000).key)
"""
    container = ["unshare", "--map-root-user", "--mount", "sh", "-c", setup, "sh"]
    paths = {"PYTHONPATH": str(PACKAGE / "src"), "PYTHONTZPATH": "/usr/share/zoneinfo"}
    result = subprocess.run(
        [*container, sys.executable, "-c", program],
        env=os.environ | paths,
        capture_output=True,
        text=True,
    )
    assert wanted in result.stdout + result.stderr


def test_past_offsets_are_the_commands():
    commands = REPOSITORY / "internal/base/calendar/offsets_2019.txt"
    own = PACKAGE / "src/holdfast/_offsets_2019.txt"
    assert own.read_text() == commands.read_text()
