import asyncio
import os

import asyncpg


async def main() -> None:
    url = os.environ["DATABASE_URL"]
    async with asyncpg.create_pool(url, server_settings={"work_mem": "99kB"}) as pool:
        await pool.copy_records_to_table("item", records=[(i,) for i in range(1000)])
        print(await asyncio.gather(*(pool.fetchval("SHOW work_mem") for _ in range(9))))
        async with pool.acquire() as conn:
            try:
                await conn.execute("SELECT pg_sleep(5)", timeout=0.3)
            except asyncio.TimeoutError:
                print("timed out")
            senders: asyncio.Queue[int] = asyncio.Queue()

            def notified(conn: object, pid: int, channel: str, payload: str) -> None:
                senders.put_nowait(pid)

            await conn.add_listener("news", notified)
            await conn.execute("NOTIFY news")
            print(await senders.get() == conn.get_server_pid())
            await conn.remove_listener("news", notified)


asyncio.run(main())
