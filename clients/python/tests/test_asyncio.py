"""The behaviour of async with."""

import asyncio
import random
import time

import pytest
from support import PATIENCE, until

import holdfast

pytestmark = pytest.mark.backends


def test_a_loss_cancels_nested_blocks_and_raises(client, name):
    async def main():
        with pytest.raises(holdfast.LockLost):
            async with client.lock(name), client.lock(name + " inner"):
                client.close()
                await asyncio.sleep(PATIENCE)
                pytest.fail("the task was not cancelled")
        assert asyncio.current_task().cancelling() == 0
        await asyncio.sleep(0)

    asyncio.run(main())


@pytest.mark.parametrize("also_lost", [False, True])
def test_outside_cancellation_stays_a_cancellation(client, server, name, also_lost):
    async def hold():
        async with client.lock(name):
            if also_lost:
                client.close()
            asyncio.current_task().cancel()
            await asyncio.sleep(PATIENCE)

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(hold())
    assert server.is_free(name)


def test_a_release_inside_the_block_does_not_cancel_it(client, name):
    async def main():
        async with client.lock(name) as grant:
            await grant.release_async()
            await asyncio.sleep(0.01)
        return "finished"

    assert asyncio.run(main()) == "finished"


def test_tasks_queue_but_one_task_cannot_nest(client, name):
    inside = []

    async def work():
        async with client.lock(name):
            inside.append(1)
            with pytest.raises(holdfast.HeldByYou):
                await client.acquire_async(name)
            assert inside.pop() and not inside

    async def main():
        await asyncio.gather(*(work() for _ in range(5)))

    asyncio.run(main())


def test_1000_cancellations_leave_no_holder_or_waiter(client, server, name):
    stages = {"acquiring": 0, "holding": 0, "releasing": 0, "done": 0}
    names = [f"{name} {i}" for i in range(3)]

    async def attempt(lock, stage):
        async with client.lock(lock):
            stage.append("holding")
            await asyncio.sleep(0.001)
            stage.append("releasing")
        stage.append("done")

    async def cancel_at_random(lock):
        pause = 0.005
        while sum(stages.values()) - stages["done"] < 1000:
            stage = ["acquiring"]
            task = asyncio.create_task(attempt(lock, stage))
            await asyncio.sleep(random.uniform(0, pause))
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.result() is None
            stages[stage[-1]] += 1
            # Follow the machine's speed, so that every stage is hit.
            pause *= 1.1 if stage[-1] == "acquiring" else 0.8

    async def main():
        await asyncio.gather(*map(cancel_at_random, [*names, names[0]]))

    asyncio.run(main())
    assert stages["acquiring"] and stages["holding"] and stages["releasing"], stages
    # The session outlasts the test, so only Cancel and Release can free these.
    until(lambda: all(map(server.is_free, names)))


def test_a_loop_blocked_for_three_ttls_keeps_its_lock(connect, server, name):
    async def block_the_loop(ttl):
        async with connect(ttl=ttl).lock(name) as grant:
            time.sleep(3 * ttl)
            assert server.lock(name)["holders"][0]["token"] == grant.token

    try:
        asyncio.run(block_the_loop(1.5))
    except (holdfast.LockLost, holdfast.Unavailable, KeyError):
        # A stall of the whole machine can outlast the short TTL. A client that
        # depends on the application's loop fails with any TTL.
        asyncio.run(block_the_loop(10))
