"""The ways in which a program leaves a lock or a job.

Each takes a `Lock` and calls `work(grant)` while it holds it. An async one awaits it.
"""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from support import PATIENCE

import holdfast


class Lock:
    """A lock or a lock set, with one block that all its holders share."""

    def __init__(self, client, name, is_set=False, **options):
        self._client = client
        self._name = name
        self._options = options
        if is_set:
            self.block = client.lock_all([holdfast.Want(name, **options)])
        else:
            self.block = client.lock(name, **options)

    def acquire(self):
        return self._client.acquire(self._name, **self._options)

    def acquire_async(self):
        return self._client.acquire_async(self._name, **self._options)


class Way(NamedTuple):
    run: object
    uses_block: bool
    # Whether the client can tell its exit from those of the block's other holders.
    may_share: bool


WAYS = []


def way(uses_block=True, may_share=True):
    def register(run):
        WAYS.append(Way(run, uses_block, may_share))
        return run

    return register


def call(function, *args):
    return function(*args)


def in_new_thread(function, *args):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *args).result()


class Wrapper:
    def __init__(self, block):
        self.block = block

    def __enter__(self):
        return self.block.__enter__()

    def __exit__(self, *error):
        return self.block.__exit__(*error)

    async def __aenter__(self):
        return await self.block.__aenter__()

    async def __aexit__(self, *error):
        return await self.block.__aexit__(*error)


class IndirectWrapper(Wrapper):
    """Enters and leaves through one helper, or through tasks of their own."""

    def __enter__(self):
        return call(self.block.__enter__)

    def __exit__(self, *error):
        return call(self.block.__exit__, *error)

    async def __aenter__(self):
        return await asyncio.wait_for(self.block.__aenter__(), PATIENCE)

    async def __aexit__(self, *error):
        return await asyncio.shield(self.block.__aexit__(*error))


@contextlib.contextmanager
def generator(manager):
    with manager as grant:
        yield grant


@contextlib.contextmanager
def across_threads(manager):
    """Enter and leave on two other threads, as FastAPI does with a dependency."""
    grant = in_new_thread(manager.__enter__)
    try:
        yield grant
    except Exception as error:
        in_new_thread(manager.__exit__, type(error), error, None)
        raise
    in_new_thread(manager.__exit__, None, None, None)


@way()
def with_statement(lock, work):
    with lock.block as grant:
        work(grant)


@way()
def class_wrapper(lock, work):
    with Wrapper(lock.block) as grant:
        work(grant)


@way()
def indirect_wrapper(lock, work):
    with IndirectWrapper(lock.block) as grant:
        work(grant)


@way()
def generator_wrapper(lock, work):
    with generator(lock.block) as grant:
        work(grant)


@way()
def generator_across_threads(lock, work):
    with across_threads(generator(lock.block)) as grant:
        work(grant)


@way(may_share=False)
def two_wrappers_across_threads(lock, work):
    with across_threads(generator(IndirectWrapper(lock.block))) as grant:
        work(grant)


@way()
def exit_stack(lock, work):
    with contextlib.ExitStack() as stack:
        work(stack.enter_context(lock.block))


@way()
def wrapper_in_exit_stack(lock, work):
    with contextlib.ExitStack() as stack:
        work(stack.enter_context(Wrapper(lock.block)))


@way()
def exit_stack_across_threads(lock, work):
    with across_threads(contextlib.ExitStack()) as stack:
        work(in_new_thread(stack.enter_context, lock.block))


@way()
def exit_stack_closed_in_finally(lock, work):
    stack = contextlib.ExitStack()
    try:
        work(stack.enter_context(lock.block))
    finally:
        stack.close()


@way()
def generator_in_a_stack_closed_in_finally(lock, work):
    stack = contextlib.ExitStack()
    try:
        work(stack.enter_context(generator(lock.block)))
    finally:
        stack.close()


@way()
def exit_stack_inside_an_older_handler(lock, work):
    try:
        raise OSError("not an error of the job")
    except OSError:
        exit_stack_closed_in_finally(lock, work)


@way()
def exit_method_pushed_after_entering(lock, work):
    def enter(stack):
        grant = lock.block.__enter__()
        stack.push(lock.block.__exit__)
        return grant

    with contextlib.ExitStack() as stack:
        work(enter(stack))


@way()
async def async_with(lock, work):
    async with lock.block as grant:
        await work(grant)


@way()
async def async_wrapper(lock, work):
    async with Wrapper(lock.block) as grant:
        await work(grant)


@way()
async def wrapper_with_other_tasks(lock, work):
    async with IndirectWrapper(lock.block) as grant:
        await work(grant)


@way(may_share=False)
async def wrapper_left_in_another_task(lock, work):
    class Shielded(Wrapper):
        def __aexit__(self, *error):
            return asyncio.shield(super().__aexit__(*error))

    async with Shielded(lock.block) as grant:
        await work(grant)


@way()
async def async_exit_stack(lock, work):
    async with contextlib.AsyncExitStack() as stack:
        await work(await stack.enter_async_context(lock.block))


@way()
async def async_exit_stack_closed_in_finally(lock, work):
    stack = contextlib.AsyncExitStack()
    try:
        await work(await stack.enter_async_context(lock.block))
    finally:
        await stack.aclose()


@way()
async def async_exit_stack_filled_by_another_task(lock, work):
    async with contextlib.AsyncExitStack() as stack:
        await work(await asyncio.create_task(stack.enter_async_context(lock.block)))


@way(uses_block=False)
def release_in_another_thread(lock, work):
    grant = lock.acquire()
    failed = True
    try:
        work(grant)
        failed = False
    finally:
        in_new_thread(lambda: grant.release(failed=failed))


@way(uses_block=False)
async def shielded_release(lock, work):
    grant = await lock.acquire_async()
    failed = True
    try:
        await work(grant)
        failed = False
    finally:
        await asyncio.shield(grant.release_async(failed=failed))
