"""What test_mysql.py adds to the tests of the plain shop."""

from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase
from shop.locks import client, gate, locked, service
from shop.models import Invoice

import holdfast


class Shared:
    fixtures = ["invoices"]

    def test_failed_blocks_undo_only_their_own_writes(self):
        with client.lock("invoices", arm=[gate]) as grant:
            old = grant.token
        with locked("invoices"):
            Invoice.objects.update(paid=1)
        with self.assertRaisesRegex(holdfast.Refused, "stale"):
            gate.arm(old)
        with self.assertRaisesRegex(holdfast.Refused, "stale"):
            with gate.fenced(connection, old):
                Invoice.objects.update(paid=9)
        with self.assertRaises(holdfast.LockLost), locked("invoices"):
            Invoice.objects.update(paid=9)
            service.lose("invoices")
        with self.assertRaisesRegex(holdfast.Refused, "aborted"), locked("invoices"):
            Invoice.objects.update(paid=9)
            transaction.set_rollback(True)
        self.assertEqual(Invoice.objects.get(id=7).paid, 1)

    def test_a_job_keeps_what_it_committed(self):
        with self.assertRaises(KeyError), client.lock("job", arm=[gate]) as grant:
            with gate.job(connection, old := grant.token):
                with transaction.atomic():
                    Invoice.objects.update(paid=1)
                raise KeyError
        with client.lock("job", arm=[gate]):
            with self.assertRaisesRegex(holdfast.Refused, "stale"):
                with gate.job(connection, old):
                    Invoice.objects.update(paid=9)
        self.assertEqual(Invoice.objects.get(id=7).paid, 1)

    def test_a_second_lock(self):
        with client.lock("second", arm=[gate]) as second:
            with locked("invoices"):
                gate.carry(connection.cursor(), second)
                Invoice.objects.update(paid=1)
            with self.assertRaisesRegex(holdfast.Invalid, "nested"):
                with locked("invoices"), transaction.atomic():
                    gate.carry(connection, second)
        self.assertEqual(Invoice.objects.get(id=7).paid, 1)


class InTransaction(Shared, TestCase):
    pass


class ToReplica:
    def db_for_read(self, model, **hints):
        return "replica"


class Committing(Shared, TransactionTestCase):
    databases = {"default", "replica"}

    def test_a_block_reads_no_replica(self):
        with self.settings(DATABASE_ROUTERS=[ToReplica()]):
            with self.assertRaisesRegex(holdfast.Invalid, "DATABASE_ROUTERS"):
                with locked("invoices"):
                    Invoice.objects.get(id=7)
