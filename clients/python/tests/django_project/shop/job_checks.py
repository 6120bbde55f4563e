"""The job scope. test_frameworks.py runs these with and without Django's pool."""

import asyncio
import concurrent.futures
import contextlib

from asgiref.sync import sync_to_async
from django.contrib.auth.models import Group
from django.db import DatabaseError, connection, connections, transaction
from django.test import TestCase, TransactionTestCase
from shop import locks
from shop.locks import gate, job

import holdfast


def take():
    with locks.client.lock("groups", arm=[gate]) as grant:
        return grant.token


def elsewhere(function):
    def run():
        with contextlib.closing(connection):
            return function()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        return pool.submit(run).result()


class Shared:
    def stale(self):
        return self.assertRaisesRegex(holdfast.Refused, "stale")

    def assert_groups(self, *names):
        self.assertCountEqual(Group.objects.values_list("name", flat=True), names)

    def test_progress_survives_an_error(self):
        with self.assertRaises(KeyError), job("groups") as grant:
            Group.objects.create(name="plain")
            with gate.fenced(connection, grant):
                Group.objects.create(name="fenced")
            with transaction.atomic(durable=True):
                Group.objects.create(name="undone")
                raise KeyError
        self.assert_groups("plain", "fenced")

    def test_mistakes(self):
        old, new = take(), take()
        with self.stale(), gate.job(connection, old):
            self.fail("the job started")
        with self.assertRaisesRegex(holdfast.Invalid, "atomic"), transaction.atomic():
            gate.job(connection, new).__enter__()


class InATransaction(Shared, TestCase):
    pass


class WithCommits(Shared, TransactionTestCase):
    databases = {"default", "replica"}

    def test_a_job_that_swallows_errors_and_reconnects(self):
        with self.stale(), gate.job(connection, take()):
            connection.close()
            Group.objects.create(name="early")
            elsewhere(take)
            for alias in ["default", "replica"] * 3:
                for _ in range(2):
                    with self.assertRaises((DatabaseError, holdfast.Refused)):
                        Group.objects.using(alias).create(name="late")
                connections[alias].close()
        self.assert_groups("early")

    def test_other_threads_are_not_affected(self):
        with self.stale(), gate.job(connection, take()):
            connection.close()
            elsewhere(take)
            for name in "abcde":  # more than the pool has connections
                elsewhere(lambda: Group.objects.create(name=name))
        self.assert_groups(*"abcde")

    def test_a_finished_job_has_left(self):
        with job("groups"):
            connection.close()
            Group.objects.create(name="job")
        take()
        self.assert_groups("job")

    def test_a_task(self):
        async def main():
            with self.stale():
                async with gate.job(connection, elsewhere(take)):
                    await Group.objects.acreate(name="early")
                    elsewhere(take)
                    await Group.objects.acreate(name="late")
            await sync_to_async(connections.close_all)()

        asyncio.run(main())
        self.assert_groups("early")
