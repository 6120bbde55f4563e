"""A run-once call with a schedule, which also declares its job."""

import contextlib
import copy
import functools
import math
import time
from collections.abc import Awaitable, Callable, Generator, Iterator
from datetime import datetime
from typing import TypeVar

from ._block import Block
from ._config.settings import DEFAULT_TTL, default_label
from ._grant import Grant, Member
from ._info import run_of
from ._occurrence import DEFAULT_REMEMBER, Occurrence, describe, is_overdue, time_of
from ._once import OnceCall
from ._rpc.replies import Message
from ._rpc.transport import members
from ._runtime.callbacks import warn
from ._runtime.signals import Signal, TaskSignal, blocking_signal, can_wait
from ._runtime.time import now
from ._schedule import Schedule
from ._session.process import Query
from ._session.states import States
from ._work import check_work
from .errors import Busy, Closed, Denied, HoldfastError, Limit, Unavailable

S = TypeVar("S", bound=Signal)
T = TypeVar("T")

# For the calls before the acquire, and again for those after its grant. The job runs
# without their answers.
_LOOK_SECONDS = 5.0

_BUSY = "its lock was held for other work"
_DISPLACED = "other work was started under this name for the same occurrence"

# Yields the method and the fields of each call, and is sent the response or thrown
# the error. So threads and tasks share it.
Dialogue = Generator[tuple[str, Message], Message, T]


class _KeyChanged(Exception):
    """Another host has started this occurrence under another key."""


class ScheduledCall:
    """One call of `run_once_for` with a schedule. `block` has its options.

    It is also the call's first gate, and so sees each grant before any other is armed.
    """

    def __init__(
        self,
        schedule: Schedule,
        block: Block[Grant],
        states: States,
        skip_running: bool,
    ) -> None:
        self._due = Occurrence(schedule, time.time())
        self._want = block._wants[0]
        self._states = states
        self._skip_running = skip_running
        self._asks_once = block._wait == 0
        self._wait_until = now() + self._due.limit_wait(block._wait)
        self._ttl: float | None = None  # the client's own
        if not states.current().settings.has_given_ttl:
            retries = "retryFailed" in self._want.fields
            self._ttl = self._due.ttl(block._wait if retries else math.inf)
        self._key = self._due.key
        self._is_declared = False  # whether nothing is left to do about that
        self._was_granted = False
        self._undone: Closed | None = None  # see `_after_skip`

    def run(self, work: Callable[[Grant], object]) -> bool:
        """Return whether the work ran here."""
        check_work(work, is_awaited=False)
        if can_wait():
            self._converse(self._before_acquire())
        while True:
            try:
                if self._once().run(work):
                    return True
                break
            except _KeyChanged:
                pass
            except Busy as error:
                self._converse(self._after_busy(error))
                raise
            except Limit:
                refused_ttl = self._ttl
                self._converse(self._after_limit())
                if self._ttl == refused_ttl:
                    raise
        self._converse(self._after_skip())
        return self._skipped()

    async def run_async(self, work: Callable[[Grant], Awaitable[object]]) -> bool:
        """Like `run`, for an async function."""
        check_work(work, is_awaited=True)
        await self._converse_async(self._before_acquire())
        while True:
            try:
                if await self._once().run_async(work):
                    return True
                break
            except _KeyChanged:
                pass
            except Busy as error:
                await self._converse_async(self._after_busy(error))
                raise
            except Limit:
                refused_ttl = self._ttl
                await self._converse_async(self._after_limit())
                if self._ttl == refused_ttl:
                    raise
        await self._converse_async(self._after_skip())
        return self._skipped()

    def arm(self, grant: Member, /) -> None:
        """Look at the other hosts' runs again, and bring the declaration up to date."""
        self._converse(self._after_grant(grant))

    async def arm_async(self, grant: Member, /) -> None:
        """Like `arm`, without blocking the event loop."""
        await self._converse_async(self._after_grant(grant))

    def _once(self) -> OnceCall:
        want = copy.copy(self._want)
        want.gates = [self, *want.gates]
        schedule = str(self._due.schedule)
        want.fields = want.fields | {"onceFor": self._key, "schedule": schedule}
        if remember_ms := self._remember_ms():
            want.fields["rememberMs"] = remember_ms
        wait = 0 if self._asks_once else max(self._wait_until - now(), 0.001)
        state = functools.partial(self._states.current, self._ttl)
        block = Block(state, Grant, [want], wait)
        return OnceCall(block, self._states, True, self._skip_running)

    def _remember_ms(self) -> int | None:
        given_ms = self._want.fields.get("rememberMs")
        remember = self._due.remember(given_ms / 1000 if given_ms else None)
        return round(1000 * remember) if remember else None

    def _skipped(self) -> bool:
        if self._undone:
            raise self._undone
        return False

    def _after_skip(self) -> Dialogue[None]:
        """Report a skip for this host's run under another schedule as a failure."""
        settings = self._states.current().settings
        try:
            runs = yield from self._newest_runs()
        except HoldfastError:
            return
        run = self._due.find_displacer(runs, settings.host)
        if run is None:
            return
        text = (
            f"was skipped for {self._due.schedule}, because the occurrence "
            f"{self._key} was started under {run['schedule']}"
        )
        if not self._due.is_prompt:
            self._warn(text)
            return
        text += (
            "; the work is not done: give each schedule's job a name of its own, and "
            "take a shared lock inside its function"
        )
        self._warn(text)
        if run["outcome"] == "succeeded":  # `skip_running` accepts a running key
            self._undone = Closed(f"job {self._want.name!r} {text}")
            self._undone.lock = self._want.name
            self._undone.run = run_of(run)
        # The other run's success leaves this key.
        yield from self._report_failure(f"{self._key} (skipped)", _DISPLACED)

    def _after_busy(self, error: Busy) -> Dialogue[None]:
        """Report an occurrence that has no run, because other work held the lock."""
        if self._was_granted or error.run:  # in the first case, the work has raised it
            return
        with contextlib.suppress(HoldfastError):
            runs = yield from self._newest_runs()
            if any(run["key"] == self._key for run in runs):
                return
        yield from self._report_failure(self._key, _BUSY)

    def _report_failure(self, key: str, reason: str) -> Dialogue[None]:
        settings = self._states.current().settings
        failure = {
            "lock": self._want.name,
            "key": key,
            "label": settings.label or default_label(),
            "host": settings.host,
            "reason": reason,
            "rememberMs": self._remember_ms() or 1000 * DEFAULT_REMEMBER,
        }
        try:
            listed = yield "ListJobs", {"lock": self._want.name}
            if not any(job.get("retired") for job in listed.get("jobs", ())):
                yield "ReportStartFailure", failure
        except HoldfastError as error:
            self._warn(f"could not be reported as failed: {error}")

    def _before_acquire(self) -> Dialogue[None]:
        """Look early, because a key that is given back counts as a failure to start.

        The acquire reports an outage or a missing right itself.
        """
        if self._due.is_late:
            self._warn(
                f"was started at a time that does not fit {self._due.schedule}, which "
                f"counts as the earlier occurrence {self._due.key}: if the job is due, "
                "check the scheduler's schedule, zone and clock"
            )
        with contextlib.suppress(HoldfastError):
            if self._ttl and self._ttl > DEFAULT_TTL:
                self._ttl = min(self._ttl, (yield from _max_ttl()))
        with contextlib.suppress(HoldfastError):
            self._follow_twin((yield from self._newest_runs()))
        with contextlib.suppress(HoldfastError):
            yield from self._declare()

    def _after_limit(self) -> Dialogue[None]:
        """Shorten the TTL, because an outage may have hidden the quota."""
        refused_ttl = self._ttl
        if refused_ttl is None or self._was_granted:  # the work has raised the error
            return
        self._ttl = None  # if the quota stays unknown
        with contextlib.suppress(HoldfastError):
            self._ttl = min(refused_ttl, (yield from _max_ttl()))

    def _after_grant(self, grant: Member) -> Dialogue[None]:
        self._was_granted = True
        at = time_of(self._key) or self._due.at
        grant._occurrence = datetime.fromtimestamp(at, self._due.schedule._zone)
        if self._key != self._due.key:
            return  # the declaration stays that of the other host
        try:
            runs = yield from self._newest_runs()
            if self._follow_twin([run for run in runs if not _is_this_grant(run)]):
                raise _KeyChanged
            if not self._is_declared:
                yield from self._reconcile((yield from self._declare()), runs)
        except (Denied, Unavailable):
            pass
        except HoldfastError as error:
            self._warn(f"could not be declared, and may stop without an alert: {error}")

    def _newest_runs(self) -> Dialogue[list[Message]]:
        try:
            response = yield "GetLock", {"lock": self._want.name, "queueLimit": 1}
        except HoldfastError as error:
            if error.kind != "not-found":
                raise
            return []
        return list(response.get("lock", {}).get("runs", ()))

    def _follow_twin(self, runs: list[Message]) -> bool:
        """Ask for the key under which another host has run this occurrence, if any."""
        twin = self._due.find_twin(runs)
        if twin:
            self._key = twin["key"]
            self._warn(
                f"is due as {self._due.key}, but {twin.get('host')!r} has started that "
                f"occurrence as {self._key}: give all hosts the same tzdata"
            )
        return twin is not None

    def _declare(self) -> Dialogue[Message]:
        """Declare the job unless it is declared or retired, and return it."""
        # Reading comes first, because it needs fewer rights and writes nothing.
        listed = yield "ListJobs", {"lock": self._want.name}
        job: Message = next(iter(listed.get("jobs", ())), {})
        if not job.get("schedule") and not job.get("retired"):
            response = yield "EnsureJob", self._declaration()
            job = response.get("job", {})
        if declaration := job.get("schedule"):
            self._is_declared = self._due.is_declared_as(declaration)
        return job

    def _reconcile(self, job: Message, runs: list[Message]) -> Dialogue[None]:
        """Make a declaration follow an edited schedule, or report that it differs."""
        declaration = job.get("schedule")
        remedy = self._due.remedy(declaration, runs) if declaration else "keep"
        if remedy == "keep":
            return
        declared = describe(job["schedule"])
        difference = f"was declared as {declared}, but runs as {self._due.schedule}"
        if remedy == "replace":
            request = self._declaration()
            # A job that is overdue stays so, or each deployment could hide that it has
            # stopped. A server decides that itself.
            if "expectedAfterMs" in job:
                request["restart"] = not is_overdue(job, time.time())
            with contextlib.suppress(Denied):
                yield "SetJob", request
                self._warn(f"{difference}, which has replaced that declaration")
                return
        self._warn(
            f"{difference}: give each job its own name, and every replica the same "
            "schedule, or correct the declaration with 'holdfast job set'"
        )

    def _declaration(self) -> Message:
        own = self._due.schedule
        schedule = {"cron": own.cron, "timeZone": own.zone, "automaticGrace": True}
        by = self._states.current().settings.label or default_label()
        return {"lock": self._want.name, "schedule": schedule, "by": by}

    def _warn(self, text: str) -> None:
        warn(f"job {self._want.name!r} {text}")

    def _converse(self, dialogue: Dialogue[None]) -> None:
        for signal in self._signals(dialogue, blocking_signal):
            signal.wait()

    async def _converse_async(self, dialogue: Dialogue[None]) -> None:
        for signal in self._signals(dialogue, TaskSignal):
            await signal.future

    def _signals(
        self, dialogue: Dialogue[None], new_signal: Callable[[], S]
    ) -> Iterator[S]:
        """Make the dialogue's calls, and yield a signal to wait for after each."""
        state = self._states.current()
        until = now() + _LOOK_SECONDS
        with contextlib.suppress(StopIteration):
            method, fields = next(dialogue)
            while now() < until and not state.closed:
                signal = new_signal()
                query = Query(method, members(**fields), None, signal)
                state.worker.post(state.query, query, until - now())
                yield signal
                if isinstance(query.result, HoldfastError):
                    method, fields = dialogue.throw(query.result)
                else:
                    method, fields = dialogue.send(query.result)


def _max_ttl() -> Dialogue[float]:
    identity = yield "WhoAmI", {}
    for quota in identity.get("quotas", ()):
        if quota["name"] == "max-ttl-ms":
            return int(quota["limit"]) / 1000
    return math.inf


def _is_this_grant(run: Message) -> bool:
    return bool(run["outcome"] == "running" and run.get("attempts", 0) <= 1)
