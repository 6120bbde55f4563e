"""The public class of the gate."""

import functools
from typing import Any, TypeVar

from ..._grant import LockSet
from ..._runtime.time import Duration
from ..._runtime.values import check_str
from ...errors import Invalid
from .._fence import Holder, token_of
from .._sql import blocking
from .._sql.block import running_on
from .._sql.connections import Work
from .._sql.gate import SQLGate, connection_of
from .._sql.job import Job
from . import errors, procedures
from .adapters import MYSQL, check_engine
from .joiner import MySQLJoiner
from .transaction import Transaction

C = TypeVar("C")


class MySQLGate(SQLGate):
    """Fences transactions of MySQL and MariaDB, through mysqlclient or PyMySQL.

    It needs `install_sql` or `holdfast gate sql install`, and serves every lock.
    It raises `Invalid` if the gate is outdated, or if the database has two.

    Args:
        connect: Where the gate gets a connection to arm itself: Django's
            `connection`, or a blocking engine of SQLAlchemy. It may also be a
            function that returns a new connection, which the gate closes, or a
            context manager that lends one.
        schema: The database that has the gate. The default is the connections' own,
            or if that has none, the one with its name and `_holdfast`.
        pool_wait: Arming raises `Unavailable` if the pool lends no connection for
            this long. The default is that of `PostgresGate`.
    """

    def __init__(
        self,
        connect: Any,
        *,
        schema: str | None = None,
        pool_wait: Duration | None = None,
    ) -> None:
        if schema is not None:
            check_str("schema", schema, 1, 256)
        super().__init__(MYSQL, connect, pool_wait)
        self._procedures = procedures.Procedures(schema)
        if self._source.engine:
            check_engine(self._source.engine)

    @staticmethod
    def install_sql() -> list[str]:
        """Return the statements that install the gate, for a migration.

        Execute them in order on one connection. They commit, and also upgrade a gate.
        Do not repeat them at every start: on MySQL they drop and create procedures,
        and a block that begins in between fails.
        """
        return procedures.install_sql()

    def job(
        self, connection: C, grant: Holder | LockSet, *, trust_proxy: bool = False
    ) -> Job[C]:
        """Fence a `with` block that manages its own transactions.

        A successor ends the job's connections, and new ones are refused. The block
        then raises `Refused`. What the job has committed before stays.

        The arguments are those of `PostgresGate.job`. `trust_proxy` is not needed:
        each connection calls GET_LOCK, after which a proxy must keep its session.
        """
        joiner = MySQLJoiner(self._procedures)
        return Job(self._source, joiner, connection, grant, trust_proxy)

    def carry(self, cursor: Any, grant: Holder | LockSet) -> None:
        """Add the token, or all of a set's, to the transaction of a fenced block.

        `cursor` is the block's connection or session, or one of its cursors.
        Statements write under all of the block's tokens. A new token must have
        been armed before the block, and cannot be added inside a savepoint.
        """
        adapter = MYSQL.adapt(connection_of(cursor), False, self._source.engine)
        block = running_on(blocking.run(adapter.driver()))
        if not isinstance(block, Transaction):
            raise Invalid("the connection has no fenced transaction: use gate.fenced")
        blocking.run(block.carry(grant))

    def _arming(self, grant: Holder) -> Work[None]:
        token_of(grant)  # fails without connecting
        return functools.partial(self._procedures.arm, holder=grant)

    def _is_outage(self, error: BaseException) -> bool:
        return errors.is_outage(error)

    def _new_transaction(self, grant: Holder | LockSet) -> Transaction:
        return Transaction(self._source, self._procedures, grant)
