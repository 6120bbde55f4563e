"""What the bank's tests share."""

import concurrent.futures
import contextlib

from bank import views
from bank.models import Account
from django.db import connection
from django.test import TransactionTestCase

import holdfast

PATIENCE = 120
LOCK = "account/7"
client = views.client
other = holdfast.Client(engine=views.ENGINE, ttl=600)


def is_held(name=LOCK):
    return bool(other.inspect(name).holders)


def elsewhere(function):
    """Call a function on another thread, and so with another connection."""

    def run():
        with contextlib.closing(connection):
            return function()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        return pool.submit(run).result()


def balance():
    return elsewhere(lambda: Account.objects.get(id=7).balance)


class BankTest(TransactionTestCase):
    databases = {"default", "archive"}

    def setUp(self):
        Account.objects.create(id=7)

    def tearDown(self):
        self.assertFalse(is_held())
