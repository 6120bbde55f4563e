"""The rules for one start of a scheduled job, as in internal/client/scheduled."""

import contextlib
import math
import re
from datetime import UTC, datetime
from typing import Literal

from ._config.settings import DEFAULT_TTL
from ._rpc.replies import Message
from ._schedule import DAY, Schedule, offset_at
from .errors import Invalid

_MAX_TTL = 300
_HOUR = 3600
DEFAULT_REMEMBER = 45 * DAY
_MAX_REMEMBER = 400 * DAY
_KEYS_KEPT = 3000  # about how many a frequent job leaves in the service
_KEY_FORMAT = "%Y-%m-%dT%H:%M:%SZ"


class Occurrence:
    """The time at which a job was due, as a start at `now` sees it.

    Runs and jobs are the API's messages, and the newest run comes first.
    """

    def __init__(self, schedule: Schedule, now: float) -> None:
        self.schedule = schedule
        self.now = now
        self.at, self.next = schedule._occurrence(now)
        self.key = datetime.fromtimestamp(self.at, UTC).strftime(_KEY_FORMAT)
        # A scheduler starts its job in the minute of the occurrence.
        self.is_late = now - self.at >= 60
        # A later start may be an operator's, or follow a deployment.
        self.is_prompt = now - self.at <= 300
        self._interval = min(self.next - self.at, _MAX_REMEMBER)

    def limit_wait(self, wait: float) -> float:
        """Return the wait, but no more than the time until the next occurrence."""
        return min(wait, max(self.next - self.now, 1))

    def remember(self, given: float | None) -> float | None:
        """Return how long to keep the key, or None for the service's default.

        It outlasts the next occurrence, as every start before that has the same key.
        """
        if given is not None:
            return max(given, self._interval)
        if self._interval * _KEYS_KEPT < DEFAULT_REMEMBER:
            return self._interval * _KEYS_KEPT
        if self._interval + DAY > DEFAULT_REMEMBER:
            return min(self._interval + DAY, _MAX_REMEMBER)
        return None

    def ttl(self, takeover_wait: float = math.inf) -> int:
        """Return a TTL that ends a dead host's lease early in the next occurrence.

        With `retry_failed`, another host must be able to take over within its wait.
        """
        ttl = min(self._interval / 3, (takeover_wait or math.inf) / 4, _MAX_TTL)
        return max(int(ttl), DEFAULT_TTL)

    def find_twin(self, runs: list[Message]) -> Message | None:
        """Return a run of this occurrence by a host with other rules for the zone.

        Its clock showed the same time, but its key differs. A job in a zone with other
        offsets is that of another region.
        """
        if any(run["key"] == self.key for run in runs):
            return None
        for run in runs:
            due = time_of(run["key"])
            if due is None or abs(self._wall(due) - self._wall(self.at)) > _HOUR:
                continue
            if self.schedule._occurrence(due)[0] != due and self._is_own(run):
                return run
        return None

    def find_displacer(self, runs: list[Message], host: str) -> Message | None:
        """Return the run of the occurrence, if that has another schedule.

        Only one of the two can run, so skipping this one would be no duplicate.
        Another host may have another time zone.
        """
        run = next((run for run in runs if run["key"] == self.key), None)
        theirs = _schedule_of(run) if run else None
        if run is None or theirs is None:
            return None
        if not host or run.get("host") != host:
            theirs = _declared({"cron": theirs.cron, "timeZone": self.schedule.zone})
        return None if self.schedule._is(theirs, self.now) else run

    def is_declared_as(self, declaration: Message) -> bool:
        """Report whether a declaration has this schedule, however it is spelled."""
        return self.schedule._is(_declared(declaration), self.now)

    def remedy(
        self, declaration: Message, runs: list[Message]
    ) -> Literal["keep", "replace", "report"]:
        """Say what the holder of the lock does about the job's declaration.

        It is a run's, and not an operator's, if it is just what the previous run would
        have declared. Any run may replace what a scheduler has declared at its start.
        """
        if self.is_declared_as(declaration):
            return "keep"
        if declaration.get("provisional"):
            return "replace"
        declared = _declared(declaration)
        is_part = declared is not None and declared._includes(self.schedule, self.now)
        earlier = [run for run in runs if run.get("schedule")]
        if earlier and earlier[0]["outcome"] == "running":
            del earlier[0]  # the holder's own
        if is_part and any(self._is_own(run) for run in earlier):
            return "keep"  # others start the rest of the job's schedules
        is_automatic = declaration.get("automaticGrace")
        if earlier and is_automatic and not declaration.get("failures"):
            if self._has_declared(earlier[0], declaration):
                return "replace"
        return "keep" if is_part else "report"

    def _has_declared(self, run: Message, declaration: Message) -> bool:
        # The command accepts some spellings that this client refuses.
        if run["schedule"] == describe(declaration):
            return True
        declared = _declared(declaration)
        return declared is not None and declared._is(_schedule_of(run), self.now)

    def _is_own(self, run: Message) -> bool:
        return self.schedule._is(_schedule_of(run), self.now)

    def _wall(self, second: int) -> int:
        return second + offset_at(self.schedule._zone, second)


def is_overdue(job: Message, now: float) -> bool:
    """Judge a running job with an automatic grace, from the engine's answer."""
    declared = _declared(job["schedule"])
    if declared is None:
        return False
    due = declared._next(job["expectedAfterMs"] // 1000)
    following = declared._next(due)
    return now > following + min(following - due, _HOUR)


def describe(declaration: Message) -> str:
    """Return a declared schedule in the form that a run has."""
    if not declaration.get("cron"):
        return "an interval"
    return f"TZ={declaration['timeZone']} {declaration['cron']}"


def time_of(key: str) -> int | None:
    """Return the time that a key names, if it is that of an occurrence."""
    with contextlib.suppress(ValueError):
        return int(datetime.strptime(key, _KEY_FORMAT).replace(tzinfo=UTC).timestamp())
    return None


def _declared(declaration: Message) -> Schedule | None:
    return _parse(declaration.get("cron", ""), declaration.get("timeZone", ""))


def _schedule_of(run: Message) -> Schedule | None:
    parts = re.fullmatch(r"TZ=(\S+) (.+)", run.get("schedule") or "")
    return _parse(parts[2], parts[1]) if parts else None


def _parse(cron: str, zone: str) -> Schedule | None:
    with contextlib.suppress(Invalid):
        return Schedule(cron, zone)
    return None
