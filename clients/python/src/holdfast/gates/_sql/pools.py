"""Limits the gate's wait for a connection.

The lock's waiters may hold all connections of a pool. The holder then keeps the lock
for the pool's whole timeout, and so does each holder after it.
"""

import concurrent.futures
import contextvars
import threading
from typing import Any

from ...errors import Unavailable


def exhausted(wait: float) -> Unavailable:
    """Return the error for a pool that has lent no connection in time."""
    return Unavailable(
        f"the gate got no database connection from its pool within {wait:g} s: "
        "return connections before waiting for a lock, or raise the gate's pool_wait"
    )


def take_from_psycopg(pool: Any, wait: float | None) -> Any:
    """Return a connection of psycopg's blocking pool. The caller must put it back."""
    if wait is None or pool.timeout <= wait:
        return pool.getconn()
    try:
        return pool.getconn(wait)
    except Exception as error:
        if type(error).__name__ == "PoolTimeout":
            raise exhausted(wait) from error
        raise


def await_django(connection: Any, wait: float) -> None:
    """Wait until Django's pool lends connections, if this thread needs one."""
    pool = None if connection.connection else getattr(connection, "pool", None)
    if pool and not pool.closed and not pool.get_stats()["pool_available"]:
        pool.putconn(take_from_psycopg(pool, wait))


def may_queue(engine: Any) -> bool:
    """Report whether all regular connections of SQLAlchemy's pool are in use."""
    pool = engine.pool
    return hasattr(pool, "overflow") and pool.checkedout() >= pool.size() > 0


def take_from_engine(connect: Any, wait: float) -> Any:
    """Call an engine's method on another thread, since it accepts no timeout."""
    result: concurrent.futures.Future[Any] = concurrent.futures.Future()

    def take() -> None:
        try:
            result.set_result(connect())
        except BaseException as error:
            result.set_exception(error)

    def put_back(_: object) -> None:
        if not result.exception():
            result.result().close()

    run = contextvars.copy_context().run
    threading.Thread(target=run, args=[take], name="holdfast-gate", daemon=True).start()
    try:
        if not concurrent.futures.wait([result], wait).done:
            raise exhausted(wait)
    except BaseException:
        result.add_done_callback(put_back)
        raise
    return result.result()
