from django.contrib.auth.models import User
from django.test import TestCase, TransactionTestCase
from shop import jobs
from shop.models import Invoice


class Shared:
    fixtures = ["invoices"]

    def test_jobs_and_views(self):
        jobs.collect()
        self.client.post("/pay/7")
        jobs.collect()
        with self.assertNumQueries(3):
            jobs.thank()
        self.assertTrue(Invoice.objects.filter(id=7, paid=21, note="thanks"))

    def test_a_failed_job(self):
        Invoice.objects.create(id=8)
        with self.assertRaises(ZeroDivisionError):
            jobs.collect(lambda invoice: 10 // (8 - invoice.id))
        self.assertFalse(Invoice.objects.filter(paid__gt=0))

    def test_the_admin(self):
        self.client.force_login(User.objects.create_superuser("ann"))
        self.client.post("/admin/shop/invoice/7/change/", {"paid": 5, "note": "edited"})
        self.assertTrue(Invoice.objects.filter(id=7, paid=5))


class InTransaction(Shared, TestCase):
    pass


class Committing(Shared, TransactionTestCase):
    pass
