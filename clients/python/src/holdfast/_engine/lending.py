"""A connection on which a lone caller runs its own acquires and releases.

That saves waking two threads for each call. A signal handler can interrupt the caller
anywhere, so it takes no mutex, and changes neither the pool nor the session's claims.
Anything but a prompt success goes back to the pool as a running transaction.
"""

import copy
import json

from .._rpc.replies import Message
from .._runtime.native import wait_for_sockets
from .._runtime.worker import Worker
from .calls import Calls
from .connection import Connection
from .drivers import Failure
from .pool import Pool
from .schedule import SLOW_SECONDS, Statement
from .steps import Step

_RESPONSE_SECONDS = 0.02  # beside a slower call, waking the threads costs little
_RECALL_SECONDS = 0.1


class LentLink:
    """The `LentConnection` of the engine."""

    def __init__(
        self, worker: Worker, pool: Pool, connection: Connection, calls: Calls
    ) -> None:
        self.worker = worker
        self.pool = pool
        self.connection = connection
        self._own_calls = Calls("")  # translates for the callers
        self._own_calls.session = calls.session
        # The method, request and answer of each call that has succeeded.
        self.successes: dict[QueryExchange, tuple[str, Message, Message]] = {}
        self._calls = calls

    def exchange(self) -> "QueryExchange":
        return QueryExchange(self)

    def step(self, method: str, request: Message) -> Step:
        """Translate a caller's call. A release needs the claim of its grant."""
        if claim := self._calls.claims.get(request.get("grant", "")):
            self._own_calls.claims[request["grant"]] = copy.copy(claim)
        return _step(self._own_calls, method, request)

    def take_back(self) -> None:
        self.update_claims(None)
        self.pool.take_back(self.connection, None)

    def update_claims(self, unfinished: "QueryExchange | None") -> None:
        """Apply the finished calls to the session, on the worker thread."""
        successes, self.successes = self.successes.copy(), {}
        for exchange, (method, request, answer) in successes.items():
            if exchange is not unfinished:
                _step(self._calls, method, request).then(answer)


class QueryExchange:
    """One call on a lent connection."""

    def __init__(self, lent: LentLink) -> None:
        # The same call as the worker has queued it, after a recall.
        self.statement: Statement | None = None
        self._lent = lent
        self._sent: tuple[str, Message, Step] | None = None
        # Whichever thread removes the entry has the connection. A caller that fails
        # or is interrupted while it uses the connection does not put it back.
        self._handover = {"connection": lent.connection}
        self._is_recalled = False
        self._is_written_off = False

    def write(self, method: str, fields: str) -> None:
        request = json.loads(f"{{{fields}}}")
        step = self._lent.step(method, request)
        if connection := self._handover.pop("connection", None):
            try:
                connection.start(step.query, [step.arguments], SLOW_SECONDS)
            except Failure:
                return
            self._sent = method, request, step
            self._handover["connection"] = connection

    def spoil(self) -> None:
        self._handover.clear()

    def read(self) -> Message | None:
        answer = self._sent and self._receive()
        if not self._sent or not answer:
            return None
        method, request, step = self._sent
        is_released = answer.get("was") == "held" and not answer["is_lost"]
        if not is_released and answer["state"] != "held":
            return None
        self._lent.successes[self] = method, request, answer
        if is_released:
            return {}
        reply = step.then(answer)
        return reply if isinstance(reply, dict) else None

    def recall(self) -> None:
        self._is_recalled = True
        self._lent.update_claims(self)
        # Not at once: if the pool read the response, the caller would sleep on.
        self._lent.worker.call_later(_RECALL_SECONDS, self._reclaim)

    def give_back(self) -> None:
        self._reclaim()
        if self._is_written_off:
            self._lent.connection.link.close()  # only now is it certainly unused

    def _receive(self) -> Message | None:
        """Return the answer, if it comes soon and its commit is confirmed."""
        if not wait_for_sockets([self._lent.connection], [], _RESPONSE_SECONDS):
            return None
        connection = self._handover.pop("connection", None)
        if connection is None:
            return None
        try:
            is_confirmed = connection.advance() and not connection.link.warnings
        except Failure:
            return None
        result = connection.result() if is_confirmed else {}
        self._handover["connection"] = connection
        return result["answers"][0] if result else None

    def _reclaim(self) -> None:
        if not self._is_recalled:
            return
        self._is_recalled = False
        pool, connection = self._lent.pool, self._lent.connection
        if self._handover.pop("connection", None) and self._sent and self.statement:
            pool.take_back(connection, self.statement)
        else:
            self._is_written_off = True
            pool.write_off(connection, self.statement)


def _step(calls: Calls, method: str, request: Message) -> Step:
    step = calls.begin(method, request)
    assert isinstance(step, Step)
    return step
