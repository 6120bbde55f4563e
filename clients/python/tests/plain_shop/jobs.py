"""The jobs of a shop that knows nothing of Holdfast. See test_adoption.py."""

from django.db import transaction
from shop.models import Invoice


def collect(charge=lambda invoice: 10):
    with transaction.atomic():
        for invoice in Invoice.objects.select_for_update().order_by("id"):
            invoice.paid += charge(invoice)
            invoice.save()


def thank():
    with transaction.atomic():
        Invoice.objects.filter(paid__gt=0).update(note="thanks")
