"""`PostgresGate.carry` in a transaction that other code manages.

The tests of the Django project cover `atomic()`.
"""

import asyncio
import contextlib

import asyncpg
import psycopg
import psycopg2
import psycopg_pool
import pytest
import sqlalchemy
from sqlalchemy import orm
from support import finish, start_python, until
from test_fenced import NOTE, UNGUARDED, Invoice, read

import holdfast
from holdfast.gates import PostgresGate

BALANCE = "SELECT min(balance) FROM account"


@pytest.fixture
def gate(url):
    return PostgresGate(lambda: psycopg.connect(url), idle=600)


@pytest.fixture
def tokens(gate, client, name):
    """A stale token, and the current one."""
    found = []
    for _ in range(2):
        with client.lock(name, arm=[gate]) as grant:
            found.append(grant.token)
    return found


@pytest.fixture
def connections(url):
    with psycopg_pool.ConnectionPool(url, min_size=1, max_size=1, timeout=600) as pool:
        yield pool


@pytest.mark.parametrize("driver", [psycopg, psycopg2])
def test_a_named_cursor_and_a_caught_refusal(driver, url, gate, tokens):
    """A named cursor never ran the call, and a caught refusal looked like success."""
    for statement in (UNGUARDED, NOTE):
        with pytest.raises(holdfast.Refused, match="stale"), gate.refusals():
            with contextlib.closing(driver.connect(url)) as connection:
                with contextlib.closing(connection.cursor("named")) as cursor:
                    gate.carry(cursor, tokens[0])
                with contextlib.suppress(driver.Error):
                    connection.cursor().execute(statement)
                connection.commit()
    assert read(url, BALANCE) == 100


def test_a_caught_refusal_fails_the_commit_of_a_pool(url, gate, tokens, connections):
    def write(token):
        with connections.connection() as connection:
            gate.carry(connection.cursor(), token)
            for _ in range(2):
                with contextlib.suppress(psycopg.Error):
                    connection.execute(NOTE)

    with pytest.raises(holdfast.Refused, match="stale"):
        write(tokens[0])
    write(tokens[1])
    assert read(url) == "xx"
    with connections.connection() as connection:
        assert not {"commit", "rollback"}.intersection(vars(connection))


def test_a_savepoint_does_not_unfence_the_transaction(url, gate, tokens, connections):
    def write(token):
        with gate.refusals(), connections.connection() as connection:
            connection.execute("SAVEPOINT s")
            gate.carry(connection.cursor(), token)
            connection.execute("ROLLBACK TO s")
            connection.execute(UNGUARDED)

    with pytest.raises(holdfast.Refused, match="stale"):
        write(tokens[0])
    assert read(url, BALANCE) == 100
    write(tokens[1])
    assert read(url, BALANCE) == 0


def test_a_later_transaction_gets_no_token(url, gate, tokens, connections):
    with connections.connection() as connection:
        gate.carry(connection.cursor(), tokens[0])
        connection.execute("ROLLBACK")
        connection.execute(UNGUARDED)
    assert read(url, BALANCE) == 0


@pytest.mark.parametrize("wraps_first", [True, False])
def test_other_wrappers_of_commit_survive(url, gate, tokens, wraps_first):
    """The hook deleted an earlier wrapper, and a later one made it recurse."""

    def wrap(connection):
        commit = connection.commit
        connection.commit = lambda: (calls.append("commit"), commit())

    calls = []
    with contextlib.closing(psycopg.connect(url)) as connection:
        if wraps_first:
            wrap(connection)
        gate.carry(connection, tokens[1])
        if not wraps_first:
            wrap(connection)
        gate.carry(connection, tokens[1])
        connection.execute(NOTE)
        connection.commit()
        connection.commit()
        assert len(calls) == 2 and "rollback" not in vars(connection)
        connection.execute("SAVEPOINT s")
        gate.carry(connection, tokens[0])
        connection.execute("ROLLBACK TO s")
        with pytest.raises(holdfast.Refused, match="stale"), gate.refusals():
            connection.commit()
    assert read(url) == "x"


def test_a_refused_flush_that_is_caught(url, gate, tokens):
    """The session rolls back at once, and its block then ends without a commit."""

    def write(token):
        with gate.refusals(), orm.Session(engine) as session, session.begin():
            gate.carry(session.connection().connection.cursor(), token)
            session.get(Invoice, 7).note = "written"
            with contextlib.suppress(sqlalchemy.exc.DBAPIError):
                session.flush()

    engine = sqlalchemy.create_engine(url.replace("://", "+psycopg://"))
    with pytest.raises(holdfast.Refused, match="stale"):
        write(tokens[0])
    write(tokens[1])
    assert read(url) == "written" and engine.pool.checkedout() == 0
    engine.dispose()


def test_another_caught_error_is_logged(gate, tokens, connections, caplog):
    """Programs rely on this to insert a row unless it exists."""
    with gate.refusals(), connections.connection() as connection:
        gate.carry(connection.cursor(), tokens[1])
        with contextlib.suppress(psycopg.IntegrityError):
            connection.execute("INSERT INTO invoice VALUES (7)")
    until(lambda: "rolled back" in caplog.text and "duplicate key" in caplog.text)


@pytest.mark.parametrize(
    "driver, block",
    [("psycopg", "connection.transaction()"), ("psycopg2", "connection")],
)
def test_an_unobservable_commit_is_logged_once(url, tokens, driver, block):
    code = f"""
    import {driver}, holdfast.gates, threading
    connection = {driver}.connect({url!r})
    gate = holdfast.gates.PostgresGate(lambda: {driver}.connect({url!r}), idle=600)
    for _ in range(2):
        with {block}:
            gate.carry(connection.cursor(), {tokens[1]!r})
    for logging_thread in threading.enumerate()[1:]:
        logging_thread.join()
    """
    assert finish(start_python(code))[1].count("use gate.fenced") == 1


def test_carry_async_needs_a_fenced_block(url, gate, tokens):
    async def main():
        async with asyncpg.create_pool(url, min_size=1) as pool:
            async with pool.acquire() as connection, connection.transaction():
                await gate.carry_async(connection, tokens[1])

    with pytest.raises(holdfast.Invalid, match="fenced block"):
        asyncio.run(main())
