"""The public client."""

import asyncio
import inspect
import math
import ssl as _ssl
from collections.abc import Callable, Iterable, Sequence
from typing import Self

from . import _settings
from ._block import Block
from ._grant import Grant, LockSet
from ._input import StrPath
from ._process import ProcessState
from ._runtime import await_cleanup, process_identity, refuse_green_threads
from ._time import Duration, seconds
from ._want import Gate, Want, check_function, merge
from .errors import Busy, Closed, Invalid


class Client:
    """A client of a Holdfast service, for any number of threads and tasks.

    Creating one checks its settings but makes no connection. It may be created
    before a fork: each process opens its own session on first use.

    Args:
        servers: "host:port", or several in a list or separated by commas.
            Default: HOLDFAST_SERVER, or 127.0.0.1:7433.
        ttl: How long locks outlive the last contact with this process.
        label: Describes this holder to operators and to other clients.
        ssl: TLS settings. Default: HOLDFAST_CA, HOLDFAST_CERT and HOLDFAST_KEY.
        auth_token_file: A file with a bearer token. Default:
            HOLDFAST_AUTH_TOKEN_FILE, or HOLDFAST_OPERATOR_TOKEN_FILE.
        max_waits: The limit on concurrent waits. Each occupies a connection.
    """

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        ttl: Duration = 15,
        label: str = "",
        ssl: _ssl.SSLContext | None = None,
        auth_token_file: StrPath | None = None,
        max_waits: int = 256,
    ) -> None:
        refuse_green_threads()
        self._settings = _settings.load(
            servers, ttl, label, ssl, auth_token_file, max_waits
        )
        self._contents = self._settings.files.read()
        # Inherited entries stay, so that a child finalizes nothing of its parent's.
        self._states: dict[tuple[int, int], ProcessState] = {}
        self._state()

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
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Block[Grant]:
        """Hold a lock for the length of a `with` or `async with` block.

        If the lock is lost, leaving the block raises `LockLost`. An `async with`
        block is also cancelled. Durations are seconds or `timedelta`.

        Args:
            name: The lock's name, of 1 to 512 bytes.
            wait: Raise `Busy` after this long. 0 tries once; None waits forever.
            shared: Hold the lock together with other shared holders.
            limit: The number of holders that the lock admits.
            value: Published with the grant, at most 4,096 bytes.
            lock_delay: Keep the lock closed this long if the lease expires.
            once_per: Close the lock for 90% of this period; see `run_once`.
            once_for: Run once for this key, such as a date; then raise `Closed`.
            retry_failed: With either of these, a block that raises may run again.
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
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Grant:
        """Like `lock`, but return a grant that the caller must keep and release."""
        return self.lock(
            name,
            wait=wait,
            shared=shared,
            limit=limit,
            value=value,
            lock_delay=lock_delay,
            once_per=once_per,
            once_for=once_for,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )._acquire()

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
        retry_failed: bool = False,
        max_hold: Duration | None = None,
        arm: Iterable[Gate] = (),
    ) -> Grant:
        """Like `acquire`. Unlike `async with`, a loss does not cancel the task."""
        return await self.lock(
            name,
            wait=wait,
            shared=shared,
            limit=limit,
            value=value,
            lock_delay=lock_delay,
            once_per=once_per,
            once_for=once_for,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )._acquire_async()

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
        _check_takes_grant(work)
        seconds("period", period, 0.001, math.inf)
        block = self.lock(
            name,
            wait=0,
            once_per=period,
            retry_failed=retry_failed,
            max_hold=max_hold,
            arm=arm,
        )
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

    def close(self) -> None:
        """End the session, which frees its locks. Stop the work first.

        Grants that are still held are lost, and waits raise `Invalid`.
        """
        if future := self._state().close():
            await_cleanup(future, self._settings.patience)

    async def close_async(self) -> None:
        """Like `close`, without blocking the event loop."""
        if future := self._state().close():
            await asyncio.wrap_future(future)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close_async()

    def __repr__(self) -> str:
        return f"<holdfast.Client of {','.join(map(str, self._settings.addresses))}>"

    def __reduce__(self) -> str:
        raise TypeError("a client cannot be pickled: create one in the other process")

    def _state(self) -> ProcessState:
        identity = process_identity()
        if state := self._states.get(identity):
            return state
        state = ProcessState(self._settings, self._contents)
        return self._states.setdefault(identity, state)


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
