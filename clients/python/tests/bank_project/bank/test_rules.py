"""When a lock ends that was taken inside atomic()."""

import contextlib
import gc
import threading
import uuid
from unittest import mock

from bank.models import Account
from bank.support import (
    LOCK,
    PATIENCE,
    BankTest,
    balance,
    client,
    elsewhere,
    is_held,
    other,
)
from bank.views import add
from django.db import DatabaseError, InterfaceError, connection, transaction
from django.test import TestCase

import holdfast
import holdfast.testing


def token(**options):
    with client.lock(LOCK, **options) as grant:
        return grant.token


class Rules(BankTest):
    def test_it_ends_after_the_commit_and_before_the_hooks(self):
        seen = []
        with transaction.atomic():
            transaction.on_commit(lambda: seen.append((is_held(), balance())))
            with transaction.atomic(), client.lock(LOCK):
                add()
            self.assertTrue(is_held())
        self.assertEqual(seen, [(False, 1)])
        self.assertNotIn("commit", vars(transaction.get_connection()))

    def test_it_outlasts_every_open_transaction(self):
        with transaction.atomic(using="archive"):
            with transaction.atomic():
                token()
            self.assertTrue(is_held())

    def test_it_outlasts_a_savepoint_that_is_rolled_back(self):
        with transaction.atomic():
            with contextlib.suppress(KeyError), transaction.atomic():
                token()
                raise KeyError
            self.assertTrue(is_held())

    def test_a_grant_outlasts_its_transaction(self):
        for is_undone in False, True:
            with transaction.atomic():
                grant = client.acquire(LOCK)
                transaction.set_rollback(is_undone)
            self.assertTrue(is_held())
            with self.assertRaisesRegex(holdfast.Invalid, "not taken by this"):
                with transaction.atomic():
                    grant.release()

    def test_a_rollback_frees_the_grant_of_a_commit_hook(self):
        with self.assertNoLogs("holdfast"):
            with transaction.atomic():
                transaction.on_commit(client.acquire(LOCK).release)
                transaction.set_rollback(True)
            gc.collect()
            other.acquire(LOCK, wait=PATIENCE).release()

    def test_the_transaction_takes_it_again(self):
        gate = mock.Mock(spec=["arm"])
        with transaction.atomic():
            first = token()
            self.assertEqual({token(), token(shared=True), token(arm=[gate])}, {first})
            gate.arm.assert_called_once()
            with client.lock_all(["a", LOCK, holdfast.Want("z", shared=True)]) as locks:
                self.assertEqual(locks[LOCK].token, first)
            self.assertEqual([is_held("a"), is_held("z")], [True, True])
            with self.assertRaisesRegex(holdfast.HeldByYou, "same options"):
                token(max_hold=60)
        self.assertFalse(is_held("a"))
        self.assertNotEqual(token(), first)

    def test_a_nested_call_fails(self):
        with transaction.atomic():
            earlier = client.acquire(LOCK)
            earlier.release()
            with client.lock(LOCK):
                earlier.release()  # it no longer counts
                self.assertRaises(holdfast.HeldByYou, token)
        with client.lock(LOCK), transaction.atomic():
            self.assertRaises(holdfast.HeldByYou, token)

    def test_a_loss_rolls_back(self):
        service, hook = holdfast.testing.Service(), mock.Mock()
        with service.client() as double, self.assertLogs("holdfast"):
            with self.assertRaises(holdfast.LockLost), transaction.atomic():
                transaction.on_commit(hook)
                with double.lock(LOCK):
                    add()
                service.lose(LOCK)
        hook.assert_not_called()
        self.assertEqual(balance(), 0)
        add()
        self.assertEqual(balance(), 1)

    def test_the_loss_of_any_of_its_locks_rolls_back(self):
        names = "first", "second", "third"
        for lost in names:
            service = holdfast.testing.Service()
            with service.client() as double, self.assertLogs("holdfast"):
                with self.assertRaises(holdfast.LockLost), transaction.atomic():
                    for name in names:
                        with double.lock(name):
                            add()
                    service.lose(lost)
                self.assertFalse(any(double.inspect(name).holders for name in names))
            self.assertEqual(balance(), 0)

    def test_every_end_of_the_transaction_frees_it(self):
        with transaction.atomic():
            token()
            connection.close()
            self.assertFalse(is_held())
            token()
        self.assertFalse(is_held())
        for error in DatabaseError, InterfaceError, KeyboardInterrupt:
            own = transaction.get_connection()
            with mock.patch.object(own, "_commit", side_effect=error):
                with self.assertRaises(error), transaction.atomic():
                    token()
                    add()
            self.assertEqual((is_held(), balance()), (False, 0))

    @mock.patch("holdfast._transactions.WAIT_SECONDS", 0.2)
    def test_a_wait_ends_by_itself(self):
        with other.lock(LOCK), transaction.atomic():
            with self.assertRaisesRegex(holdfast.Busy, "within 0.2 s"):
                token()
            with self.assertRaisesRegex(holdfast.Busy, "within 0.5 s"):
                token(wait=0.5)

    @mock.patch("holdfast._transactions.WAIT_SECONDS", 0.2)
    def test_any_wait_ends_by_itself_while_it_keeps_a_lock(self):
        """Two transactions can each ask to share the lock that the other keeps."""

        def read(seconds):
            writer = other.acquire("rates", release_before_commit=True)
            timer = threading.Timer(seconds, writer.release)
            timer.start()
            try:
                client.acquire("rates", shared=True).release()
            finally:
                timer.cancel()
                writer.release()

        with transaction.atomic():
            read(seconds=1)
        with transaction.atomic():
            token()
            with self.assertRaisesRegex(holdfast.Busy, "within 0.2 s"):
                read(seconds=PATIENCE)

    def test_a_set_does_not_start_after_the_loss_of_a_kept_member(self):
        service, work = holdfast.testing.Service(), mock.Mock()
        with service.client() as double, self.assertLogs("holdfast"):
            with self.assertRaises(holdfast.LockLost), transaction.atomic():
                double.acquire(LOCK).release()
                gate = mock.Mock(spec=["arm"])
                gate.arm.side_effect = lambda _: service.lose(LOCK)
                with double.lock_all([LOCK, holdfast.Want("new", arm=[gate])]):
                    work()
            self.assertFalse(double.inspect("new").holders)
        work.assert_not_called()

    def test_it_keeps_at_most_half_of_the_clients_locks(self):
        with holdfast.testing.Service().client(ttl=600) as double:
            with transaction.atomic():
                for _ in range(5):
                    names = [uuid.uuid4().hex for _ in range(1000)]
                    with double.lock_all(names):
                        pass
                with self.assertRaisesRegex(holdfast.Limit, "batches"):
                    double.acquire(LOCK)
                double.acquire(names[0]).release()
                elsewhere(lambda: double.acquire(LOCK).release())
            self.assertFalse(double.inspect(names[0]).holders)

    def test_it_commits_after_closing_its_client(self):
        own = holdfast.Client(ttl=600)
        with transaction.atomic():
            with own.lock(LOCK):
                add()
            own.close(grace=600)
            self.assertTrue(is_held())
        self.assertEqual(balance(), 1)

    def test_it_outlasts_the_grace_of_close(self):
        own = holdfast.Client(ttl=600)
        with self.assertLogs("holdfast"), self.assertRaises(holdfast.LockLost):
            with transaction.atomic():
                own.acquire(LOCK).release()
                add()
                elsewhere(lambda: own.close(grace=0.05))
                self.assertTrue(is_held())
        self.assertEqual(balance(), 0)


class InTestCase(TestCase):
    def test_a_lock_ends_with_its_block(self):
        Account.objects.create(id=7)
        with transaction.atomic():
            with self.assertNumQueries(2), client.lock(LOCK):
                add()
            self.assertFalse(is_held())
            client.acquire(LOCK).release()
            self.assertFalse(is_held())
