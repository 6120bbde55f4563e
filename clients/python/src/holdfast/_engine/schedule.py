"""Decides which statements run next, and which of them share a transaction.

Statements that arrive during a transaction wait for it, and then share the next one and
its sync. So one connection serves any number of callers. Further connections only
keep a slow transaction from delaying other locks and the keepalives.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection
from dataclasses import dataclass

from .._rpc.replies import Message
from .._rpc.transport import Result

MAX_CONNECTIONS = 4
SLOW_SECONDS = 0.2
_MAX_BATCH = 32
# A batch passes over this many statements that cannot join it. After an outage none
# can, and each transaction would go through the whole schedule.
_MAX_PASSED = 64


@dataclass(eq=False, slots=True)
class Statement:
    """One attempt at a call of a query. It gets one result, unless it is cancelled."""

    query: str
    arguments: Message
    subject: str  # the lock or session that it may wait for
    timeout: float
    on_result: Callable[[Result], None]  # must not block
    is_isolated: bool = False  # whether it shares a transaction only with its subject
    is_cancelled: bool = False


class Transaction:
    """Statements of one query that commit together."""

    def __init__(self, statements: list[Statement], time: float) -> None:
        # All clients take mutexes in the order of the names, which prevents deadlocks.
        self.statements = sorted(statements, key=lambda statement: statement.subject)
        self.subjects = {statement.subject for statement in statements}
        self.query = statements[0].query
        self.is_isolated = statements[0].is_isolated
        self.timeout = min([statement.timeout for statement in statements])
        self.slow_at = time + SLOW_SECONDS
        self.deadline = time + self.timeout

    @property
    def lock_timeout(self) -> float:
        """How long it may wait for a row.

        It gives up early if it keeps other rows locked meanwhile. Otherwise it does so
        just before the deadline, which would cost the connection.
        """
        return SLOW_SECONDS if len(self.subjects) > 1 else 0.8 * self.timeout


class Schedule:
    """The statements that have not been sent. Those of one subject stay in order."""

    def __init__(self) -> None:
        self._keepalives: OrderedDict[Statement, None] = OrderedDict()
        self._calls: OrderedDict[Statement, None] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._keepalives or self._calls)

    def statements(self) -> list[Statement]:
        """Return all statements."""
        return [*self._keepalives, *self._calls]

    def add(self, statement: Statement) -> None:
        """Put a statement last."""
        self._queue(statement)[statement] = None

    def remove(self, statement: Statement) -> None:
        """Remove a statement, unless it has been sent."""
        self._queue(statement).pop(statement, None)

    def put_back(self, statements: list[Statement]) -> None:
        """Put statements of one query first, to be sent again."""
        queue = self._queue(statements[0])
        for statement in reversed(statements):
            if not statement.is_cancelled:
                queue[statement] = None
                queue.move_to_end(statement, last=False)

    def next(self, running: Collection[Transaction], time: float) -> list[Statement]:
        """Return the statements that may start as one transaction, if there are any."""
        if batch := self._keepalives and _batch(self._keepalives, running):
            return batch
        calls = [each for each in running if each.query != "keepalive"]
        if len(calls) >= MAX_CONNECTIONS - 1:  # the last is for keepalives
            return []
        if any(time < transaction.slow_at for transaction in calls):
            return []
        return _batch(self._calls, running)

    def _queue(self, statement: Statement) -> OrderedDict[Statement, None]:
        return self._keepalives if statement.query == "keepalive" else self._calls


def _batch(
    queue: dict[Statement, None], running: Collection[Transaction]
) -> list[Statement]:
    blocked = {subject for transaction in running for subject in transaction.subjects}
    batch: list[Statement] = []
    passed = 0
    for statement in queue:
        passed += bool(batch)
        if passed > len(batch) + _MAX_PASSED:
            break
        if statement.subject in blocked:
            continue
        if _may_join(statement, batch[0]) if batch else _may_lead(statement, running):
            batch.append(statement)
            if len(batch) == _MAX_BATCH:
                break
        else:
            blocked.add(statement.subject)
    return batch


def _may_lead(statement: Statement, running: Collection[Transaction]) -> bool:
    """Leave a connection to new calls, however many rows stay locked."""
    if not statement.is_isolated or statement.query == "keepalive":
        return True
    return sum(each.is_isolated for each in running) < MAX_CONNECTIONS - 2


def _may_join(statement: Statement, first: Statement) -> bool:
    if statement.query != first.query:
        return False
    is_isolated = statement.is_isolated or first.is_isolated
    return statement.subject == first.subject or not is_isolated
