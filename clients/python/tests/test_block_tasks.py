"""Tasks that outlive the fenced block that has started them."""

import asyncio
import contextlib

import asyncpg
import psycopg
import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from support import PATIENCE, until

from holdfast import Invalid
from holdfast.gates import PostgresGate

NOTE = "UPDATE invoice SET note = note || '{}'"
LIBRARIES = ["asyncpg", "asyncpg-pool", "psycopg"] + [
    f"{kind}+{driver}"
    for kind in ("session", "connection")
    for driver in ("asyncpg", "psycopg")
]


@contextlib.asynccontextmanager
async def connected(library, url):
    """Yield a connection, and functions that run a statement and commit."""

    async def nothing():
        pass

    kind, _, driver = library.partition("+")
    async with contextlib.AsyncExitStack() as cleanup:
        enter = cleanup.enter_async_context
        if driver:
            engine = create_async_engine(url.replace("://", f"+{driver}://"))
            cleanup.push_async_callback(engine.dispose)
            link = AsyncSession(engine) if kind == "session" else engine.connect()
            await enter(link)
            yield link, lambda sql: link.execute(text(sql)), link.commit
            return
        if kind == "asyncpg-pool":
            pool = await enter(asyncpg.create_pool(url, min_size=1, max_size=1))
            link = await enter(pool.acquire())
        elif kind == "asyncpg":
            link = await asyncpg.connect(url)
            cleanup.push_async_callback(link.close)
        else:
            link = await psycopg.AsyncConnection.connect(url, autocommit=True)
            await enter(link)
        yield link, lambda sql: link.execute(sql), nothing


def note(url):
    with psycopg.connect(url) as connection:
        return connection.execute("SELECT note FROM invoice").fetchone()[0]


async def fail():
    raise KeyError


@pytest.mark.parametrize("start", [asyncio.create_task, asyncio.Task])
@pytest.mark.parametrize("library", LIBRARIES)
def test_a_sibling_of_a_failed_block_writes_nothing(
    library, start, plain, client, name, caplog
):
    """`gather` left it running, and its write committed after the takeover."""

    async def main():
        async def sibling():
            await taken_over.wait()
            await execute(NOTE.format("late"))
            await commit()

        taken_over = asyncio.Event()
        async with connected(library, plain) as (link, execute, commit):
            with pytest.raises(KeyError):
                async with client.lock(name, arm=[gate]) as grant:
                    async with gate.fenced(link, grant):
                        await execute(NOTE.format("undone"))
                        task = start(sibling())
                        await asyncio.gather(task, fail())
            async with client.lock(name, arm=[gate]):
                taken_over.set()
                (outcome,) = await asyncio.gather(task, return_exceptions=True)
            assert isinstance(outcome, Exception)
            if "session" in library:  # each of its transactions asks the pool
                await execute("SELECT 1")
                await commit()

    gate = PostgresGate(lambda: psycopg.connect(plain))
    asyncio.run(main())
    assert note(plain) == ""
    until(lambda: "its connection was closed" in caplog.text)


@pytest.mark.parametrize("in_session", [False, True])
@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_a_closed_connection_is_not_replaced(driver, in_session, plain, client, name):
    """SQLAlchemy reconnected in silence, without settings such as search_path."""

    async def main():
        async with connected(f"connection+{driver}", plain) as (connection, _, _):
            link = AsyncSession(connection) if in_session else connection
            async with client.lock(name, arm=[gate]) as grant:
                with pytest.raises(KeyError):
                    async with gate.fenced(link, grant):
                        await asyncio.gather(asyncio.Event().wait(), fail())
                with pytest.raises(Invalid, match="its connection was closed"):
                    async with gate.fenced(link, grant):
                        await link.execute(text("SELECT 1"))
                with pytest.raises(Invalid, match="its connection was closed"):
                    await link.execute(text("SELECT 1"))

    gate = PostgresGate(lambda: psycopg.connect(plain))
    asyncio.run(main())


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_task_writes_nothing_after_a_failed_commit(library, plain, client, name):
    async def main():
        async def straggler():
            await taken_over.wait()
            await execute(NOTE.format("late"))
            await commit()

        taken_over = asyncio.Event()
        async with connected(library, plain) as (link, execute, commit):
            with pytest.raises(Exception, match="duplicate key"):
                async with client.lock(name, arm=[gate]) as grant:
                    async with gate.fenced(link, grant):
                        await execute("INSERT INTO seat VALUES (1), (1)")
                        task = asyncio.create_task(straggler())
            async with client.lock(name, arm=[gate]):
                taken_over.set()
                await asyncio.gather(task, return_exceptions=True)

    with psycopg.connect(plain) as connection:
        connection.execute("CREATE TABLE seat (n int UNIQUE INITIALLY DEFERRED)")
    gate = PostgresGate(lambda: psycopg.connect(plain))
    asyncio.run(main())
    assert note(plain) == ""


@pytest.mark.parametrize("library", LIBRARIES)
def test_other_tasks_cost_a_failed_block_no_connection(library, plain, client, name):
    async def main():
        async def start_another():
            await began.wait()
            return asyncio.create_task(asyncio.sleep(PATIENCE))

        began = asyncio.Event()
        outsider = asyncio.create_task(start_another())
        async with connected(library, plain) as (link, execute, commit):
            await execute("CREATE TEMPORARY TABLE of_this_connection ()")
            await commit()
            async with client.lock(name, arm=[gate]) as grant:
                with pytest.raises(KeyError):
                    async with gate.fenced(link, grant):
                        asyncio.get_running_loop().call_later(PATIENCE, id, None)
                        began.set()
                        await outsider
                        await asyncio.create_task(execute(NOTE.format("undone")))
                        await fail()
                if library.startswith("asyncpg"):  # it cancels in a task of its own
                    with pytest.raises(TimeoutError):
                        async with gate.fenced(link, grant):
                            await link.execute("SELECT pg_sleep(5)", timeout=0.1)
                async with gate.fenced(link, grant):
                    await execute("SELECT FROM of_this_connection")
                    await execute(NOTE.format("next"))

    gate = PostgresGate(lambda: psycopg.connect(plain))
    asyncio.run(main())
    assert note(plain) == "next"
