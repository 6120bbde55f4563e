"""A shared lock ended before the commit, so a writer missed its readers' rows."""

import concurrent.futures
import time
from unittest import mock

from asgiref.sync import async_to_sync
from bank.support import LOCK, PATIENCE, BankTest, balance, client, is_held, other
from bank.views import add
from django.db import connection, transaction

import holdfast
import holdfast.testing


def read(**options):
    with client.lock(LOCK, shared=True, **options) as grant:
        return grant.token


def close_the_book():
    with other.lock(LOCK, wait=PATIENCE):
        return balance()


def await_a_waiter():
    deadline = time.monotonic() + PATIENCE
    while not other.inspect(LOCK).waiters:
        assert time.monotonic() < deadline
        time.sleep(0.01)


class Readers(BankTest):
    def test_a_writer_sees_the_commit(self):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            with transaction.atomic():
                with client.lock(LOCK, shared=True) as grant:
                    add()
                    writer = pool.submit(close_the_book)
                    await_a_waiter()
                self.assertEqual(other.inspect(LOCK).waiters, 1)
                self.assertEqual(read(), grant.token)  # not behind that writer
            self.assertEqual(writer.result(), 1)

    def test_a_rollback_frees_it(self):
        with transaction.atomic():
            read()
            self.assertTrue(is_held())
            transaction.set_rollback(True)

    def test_a_permit_and_an_opt_out_end_with_their_blocks(self):
        with transaction.atomic():
            client.acquire(LOCK, limit=2).release()
            read(release_before_commit=True)
            reader = holdfast.Want(LOCK, shared=True)
            with client.lock_all([reader], release_before_commit=True):
                pass
            self.assertFalse(is_held())

    def test_a_reader_that_asks_to_write_gives_up_its_share(self):
        for is_early in False, True:
            with transaction.atomic(using="archive"), transaction.atomic():
                shared = read()
                with client.lock(LOCK, wait=0, release_before_commit=is_early) as grant:
                    self.assertNotEqual(grant.token, shared)
                self.assertEqual(is_held(), not is_early)

    def test_it_keeps_its_share_beside_another_reader_of_its_own(self):
        with transaction.atomic():
            with client.lock(LOCK, shared=True) as grant:
                self.assertEqual(read(), grant.token)
                self.assertRaises(holdfast.Busy, client.acquire, LOCK, wait=0)
            self.assertEqual(read(max_hold=600), grant.token)
            self.assertEqual(len(other.inspect(LOCK).holders), 1)

    def test_a_task_does_not_wait_for_ever_for_its_callers_share(self):
        async def write():
            async with client.lock(LOCK, release_before_commit=True):
                pass

        with mock.patch("holdfast._transactions.WAIT_SECONDS", 0.05):
            with mock.patch("holdfast._session.frameworks._ANSWER_SECONDS", PATIENCE):
                with transaction.atomic():
                    read()
                    self.assertRaises(holdfast.Busy, async_to_sync(write))

    def test_a_reader_is_never_refused(self):
        with transaction.atomic():
            if connection.vendor == "postgresql":
                with connection.cursor() as cursor:
                    cursor.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            read()
            self.assertTrue(is_held())
        with mock.patch("holdfast._transactions.MAX_LOCKS", 0), transaction.atomic():
            read()
        grant = client.acquire(LOCK, shared=True)
        with transaction.atomic():
            grant.release()

    def test_a_loss_rolls_back(self):
        for asks_to_write in False, True:
            service = holdfast.testing.Service()
            with service.client() as double, self.assertLogs("holdfast"):
                with self.assertRaises(holdfast.LockLost), transaction.atomic():
                    with double.lock(LOCK, shared=True):
                        add()
                    service.lose(LOCK)
                    if asks_to_write:
                        double.acquire(LOCK).release()
            self.assertEqual(balance(), 0)
