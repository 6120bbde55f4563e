"""The public client."""

import functools
import inspect
import math
import ssl as _ssl
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Self

from . import _settings, names
from ._block import Block
from ._callbacks import await_callbacks
from ._campaign import Campaign
from ._grant import Grant, LockSet
from ._info import LockInfo, lock_info_of
from ._input import StrPath
from ._native import process_identity, refuse_eventlet
from ._network import Network
from ._process import ProcessState, Query
from ._scope import Stack
from ._signals import Signal, TaskSignal, blocking_signal, can_wait
from ._time import Duration, seconds
from ._transport import Transport, members
from ._want import Gate, Want, check_function, merge
from ._worker import Worker
from .errors import Busy, Closed, HoldfastError, Invalid

_INSPECT_SECONDS = 10.0


class Client:
    """A client of a Holdfast service, for any number of threads and tasks.

    Creating one checks its settings but makes no connection. It may be created
    before a fork: each process opens its own session on first use.

    Args:
        servers: "host:port", or several in a list or separated by commas.
            Default: HOLDFAST_SERVER, or 127.0.0.1:7433.
        ttl: How long locks outlive the last contact with this process.
        label: Describes this holder to operators and to other clients.
            Default: the program's name and the process ID.
        ssl: TLS settings. Default: HOLDFAST_CA, HOLDFAST_CERT and HOLDFAST_KEY.
        auth_token_file: A file with a bearer token. Default:
            HOLDFAST_AUTH_TOKEN_FILE, or HOLDFAST_OPERATOR_TOKEN_FILE.
        max_waits: A limit on concurrent waits. By default there is none.
    """

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        ttl: Duration = 15,
        label: str = "",
        ssl: _ssl.SSLContext | None = None,
        auth_token_file: StrPath | None = None,
        max_waits: int | None = None,
    ) -> None:
        settings = _settings.load(servers, ttl, label, ssl, auth_token_file, max_waits)
        contents = settings.files.read()
        self._start(settings, functools.partial(Network, settings, contents))

    def lock(
        self,
        name: str,
        *,
        wait: Duration | None = None,
        shared: bool = False,
        limit: int = 1,
        value: bytes | str | None = None,
        lock_delay: Duration | None = None,
        once_per: Duration | None = None,
        once_for: str | None = None,
        remember: Duration | None = None,
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Block[Grant]:
        """Hold a lock for the length of a `with` or `async with` block.

        If the lock is lost, leaving the block raises `LockLost`. An `async with`
        block is also cancelled. The result can also decorate a function, plain or
        async. Durations are seconds or `timedelta`.

        Args:
            name: The lock's name, of 1 to 512 bytes.
            wait: Raise `Busy` after this long. 0 tries once; None waits forever.
            shared: Hold the lock together with other shared holders.
            limit: The number of holders that the lock admits.
            value: Published with the grant, at most 4,096 bytes.
            lock_delay: Keep the lock closed this long if the lease expires.
            once_per: Close the lock for 90% of this period; see `run_once`.
            once_for: Run once for this key, such as a date; then raise `Closed`.
            remember: How long the key of `once_for` is kept. Default: 45 days.
            retry_failed: With a period or a key, a block that raises may run again.
            max_hold: Revoke the grant after this long.
            arm: Gates to arm, in order, before the block starts.
        """
        want = Want(
            name,
            shared=shared,
            limit=limit,
            value=value,
            lock_delay=lock_delay,
            once_per=once_per,
            once_for=once_for,
            remember=remember,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )
        return Block(self._state, Grant, [want], _wait_seconds(wait))

    def lock_all(
        self,
        locks: Iterable[str | Want],
        *,
        wait: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Block[LockSet]:
        """Hold up to 1,000 locks, all or none, for the length of a block.

        All clients take them in one order, so sets cannot deadlock. `wait` covers
        the whole set, and `arm` applies to every member. A `Want` gives a member
        its own options. Duplicates are merged.
        """
        return Block(self._state, LockSet, merge(locks, arm), _wait_seconds(wait))

    def acquire(
        self,
        name: str,
        *,
        wait: Duration | None = None,
        shared: bool = False,
        limit: int = 1,
        value: bytes | str | None = None,
        lock_delay: Duration | None = None,
        once_per: Duration | None = None,
        once_for: str | None = None,
        remember: Duration | None = None,
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Grant:
        """Like `lock`, but return a grant that the caller must keep and release."""
        block = self.lock(
            name,
            wait=wait,
            shared=shared,
            limit=limit,
            value=value,
            lock_delay=lock_delay,
            once_per=once_per,
            once_for=once_for,
            remember=remember,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )
        return block._prepare(None).acquire()

    async def acquire_async(
        self,
        name: str,
        *,
        wait: Duration | None = None,
        shared: bool = False,
        limit: int = 1,
        value: bytes | str | None = None,
        lock_delay: Duration | None = None,
        once_per: Duration | None = None,
        once_for: str | None = None,
        remember: Duration | None = None,
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Grant:
        """Like `acquire`. Unlike `async with`, a loss does not cancel the task."""
        block = self.lock(
            name,
            wait=wait,
            shared=shared,
            limit=limit,
            value=value,
            lock_delay=lock_delay,
            once_per=once_per,
            once_for=once_for,
            remember=remember,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )
        return await block._prepare(None).acquire_async()

    def run_once(
        self,
        name: str,
        period: Duration,
        work: Callable[[Grant], object],
        *,
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> bool:
        """Call `work(grant)` unless some client runs it, or did so in this period.

        Return whether it ran. Exceptions of `work` propagate.
        """
        check_function("work", work)
        block = self._once(name, period, work, retry_failed, max_hold, arm)
        started = False
        try:
            with block as grant:
                started = True
                if inspect.iscoroutine(work(grant)):
                    raise Invalid("work returned a coroutine, which would not be run")
        except (Busy, Closed):
            if started:
                raise
        return started

    async def run_once_async(
        self,
        name: str,
        period: Duration,
        work: Callable[[Grant], Awaitable[object]],
        *,
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> bool:
        """Like `run_once`, for an async function. A loss cancels it."""
        if not callable(work):
            raise Invalid(f"work is {work!r:.80}: want an async function")
        block = self._once(name, period, work, retry_failed, max_hold, arm)
        started = False
        try:
            async with block as grant:
                started = True
                if inspect.isawaitable(result := work(grant)):
                    await result
        except (Busy, Closed):
            if started:
                raise
        return started

    def campaign(
        self,
        name: str,
        *,
        value: bytes | str | None = None,
        lock_delay: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Campaign:
        """Join the election `name`, with `for` or `async for`.

            for grant in client.campaign("scheduler"):
                while not grant.wait_lost(1):
                    schedule(grant)

        The body runs while this candidate is the primary. When it ends, the lock is
        released and the candidate queues again; outages only delay that. `break`,
        an exception, `Campaign.stop` and `close` end the loop. The options are
        those of `lock`.
        """
        want = Want(name, value=value, lock_delay=lock_delay, arm=arm)
        return Campaign(self._state, want)

    def inspect(self, name: str) -> LockInfo:
        """Return the lock's holders, value and number of waiters."""
        signal = blocking_signal()
        query = self._get_lock(name, signal)
        signal.wait()
        return _lock_info(name, query)

    async def inspect_async(self, name: str) -> LockInfo:
        """Like `inspect`, without blocking the event loop."""
        signal = TaskSignal()
        query = self._get_lock(name, signal)
        await signal.future
        return _lock_info(name, query)

    def close(self, *, grace: Duration = 10) -> None:
        """End the session, which frees its locks.

        Waits raise `Invalid`, and grants are lost. Blocks that run in other threads
        or tasks keep their locks until they end, for at most `grace` seconds.
        """
        signal = blocking_signal()
        if self._begin_close(Stack(blocks_thread=True), grace, signal) and can_wait():
            signal.wait()
            await_callbacks(0.5)

    async def close_async(self, *, grace: Duration = 10) -> None:
        """Like `close`, without blocking the event loop."""
        signal = TaskSignal()
        if self._begin_close(Stack(blocks_thread=False), grace, signal):
            await signal.future

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close_async()

    def __repr__(self) -> str:
        servers = ",".join(map(str, self._settings.addresses))
        return f"<holdfast.Client of {servers or 'a test double'}>"

    def __reduce__(self) -> str:
        raise TypeError("a client cannot be pickled: create one in the other process")

    def _start(
        self, settings: _settings.Settings, connect: Callable[[Worker], Transport]
    ) -> None:
        self._settings = settings
        self._connect = connect
        # Inherited entries stay, so that a child finalizes nothing of its parent's.
        self._states: dict[tuple[int, int], ProcessState] = {}
        self._state()

    def _state(self) -> ProcessState:
        identity = process_identity()
        if state := self._states.get(identity):
            return state
        refuse_eventlet()
        state = ProcessState(self._settings, self._connect)
        return self._states.setdefault(identity, state)

    def _once(
        self,
        name: str,
        period: Duration,
        work: Callable[[Grant], object],
        retry_failed: bool,
        max_hold: Duration | None,
        arm: Iterable[Gate],
    ) -> Block[Grant]:
        _check_takes_grant(work)
        seconds("period", period, 0.001, math.inf)
        return self.lock(
            name,
            wait=0,
            once_per=period,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )

    def _get_lock(self, name: str, signal: Signal) -> Query:
        names.validate(name)
        state = self._state()
        query = Query("GetLock", members(lock=name, queueLimit=1), None, signal)
        state.worker.post(state.query, query, _INSPECT_SECONDS)
        return query

    def _begin_close(self, caller: Stack, grace: Duration, signal: Signal) -> bool:
        """Return whether there is anything to wait for."""
        limit, state = seconds("grace", grace, 0, math.inf), self._state()
        state.closed = True
        if not state.worker.running:
            return False
        state.worker.post(state.close, caller, limit, signal)
        return True


def _lock_info(name: str, query: Query) -> LockInfo:
    result = query.result
    if not isinstance(result, HoldfastError):
        return lock_info_of(name, result.get("lock", {}))
    if result.kind == "not-found":
        return LockInfo(name)
    result.lock = name
    raise result


def _wait_seconds(wait: Duration | None) -> float:
    return math.inf if wait is None else seconds("wait", wait, 0, math.inf)


def _check_takes_grant(work: Callable[[Grant], object]) -> None:
    """Catch a wrong signature before it uses up the period."""
    try:
        inspect.signature(work).bind(None)
    except TypeError:
        raise Invalid("work must accept one argument, the grant") from None
    except ValueError:
        pass  # a built-in without a signature
