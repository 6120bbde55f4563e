"""Locks in a REST framework action and in the admin, under ATOMIC_REQUESTS."""

import concurrent.futures
import contextlib
import json
import os
import signal
import subprocess
import sys
import uuid
from unittest import mock

from asgiref.sync import async_to_sync, sync_to_async
from bank import views
from bank.support import LOCK, PATIENCE, BankTest, balance, client, is_held, other
from bank.views import add
from django.contrib.auth.models import User
from django.db import connection, transaction
from django.test import Client

import holdfast
from holdfast.gates import MySQLGate, PostgresGate

# It stops itself between the end of its block and the commit.
PAUSED_HOLDER = """
import os, signal, sys, django, holdfast
django.setup()
from bank import views
from django.contrib.auth.models import User
from django.test import Client

def deposit(first=views.deposit):
    first()
    os.kill(os.getpid(), signal.SIGSTOP)

views.deposit, browser = deposit, Client(headers={"host": "localhost"})
browser.force_login(User.objects.get())
try:
    browser.post(sys.argv[1])
except holdfast.LockLost:
    print("lost")
"""


def once(work, **options):
    client.run_once_for(LOCK, uuid.uuid4().hex, lambda grant: work(), **options)


def per_period(work, **options):
    with client.lock(uuid.uuid4().hex, once_per=3600, **options):
        work()


def as_primary(work, **options):
    client.lead(LOCK, lambda grant: work(), **options)


def in_task(work, **options):
    async def main():
        async with client.lock(LOCK, **options):
            await sync_to_async(work)()

    async_to_sync(main)()


class Views:
    path: str
    status: int

    def setUp(self):
        super().setUp()
        self.client.force_login(User.objects.create_superuser("ann"))

    def post(self, deposit=views.deposit, around=views.around_view):
        with mock.patch.multiple(views, deposit=deposit, around_view=around):
            self.assertEqual(self.client.post(self.path).status_code, self.status)

    def assert_fails(self, error, message, *args):
        before = balance()
        with self.assertLogs("django.request"), self.assertRaisesRegex(error, message):
            self.post(*args)
        self.assertEqual(balance(), before)

    def assert_deposits(self, *args):
        before = balance()
        self.post(*args)
        self.assertEqual(balance(), before + 1)

    def test_40_concurrent_deposits_are_added(self):
        def post(_):
            browser = Client()
            browser.cookies.update(self.client.cookies)
            with contextlib.closing(connection):
                return browser.post(self.path).status_code

        with concurrent.futures.ThreadPoolExecutor(40) as pool:
            self.assertEqual(set(pool.map(post, range(40))), {self.status})
        self.assertEqual(balance(), 40)

    def test_a_rollback_frees_the_lock_at_once(self):
        def fail():
            with client.lock(LOCK):
                add()
            self.assertTrue(is_held())
            raise KeyError("declined")

        self.assert_fails(KeyError, "declined", fail)
        other.acquire(LOCK, wait=0).release()

    def test_a_paused_holder_commits_nothing(self):
        database = json.loads(os.environ["BANK_DATABASE"])
        database["NAME"] = connection.settings_dict["NAME"]
        variables = {"BANK_DATABASE": json.dumps(database), "BANK_TTL": "8"}
        command = [sys.executable, "-c", PAUSED_HOLDER, self.path]
        options = dict(env=os.environ | variables, stdout=subprocess.PIPE, text=True)
        with subprocess.Popen(command, **options) as holder:
            try:
                events = os.WSTOPPED | os.WEXITED | os.WNOWAIT
                code = os.waitid(os.P_PID, holder.pid, events).si_code
                self.assertEqual(code, os.CLD_STOPPED)
                other.acquire(LOCK, wait=PATIENCE).release()
                holder.send_signal(signal.SIGCONT)
                self.assertEqual(holder.communicate(timeout=PATIENCE)[0], "lost\n")
            finally:
                holder.kill()
        self.assertEqual(balance(), 0)

    def test_the_advice_for_jobs_and_elections(self):
        for call in once, per_period, as_primary:
            self.assert_fails(holdfast.Invalid, "on_commit", lambda: call(add))
            self.assert_deposits(lambda: transaction.on_commit(lambda: call(add)))
            self.assert_deposits(lambda: call(add, release_before_commit=True))

    @mock.patch("holdfast._session.frameworks._ANSWER_SECONDS", PATIENCE)  # for stalls
    def test_the_advice_for_a_task(self):
        def around_the_call():
            with client.lock(LOCK):
                async_to_sync(sync_to_async(add))()

        self.assert_fails(holdfast.Invalid, "around the call", lambda: in_task(add))
        self.assert_deposits(around_the_call)
        self.assert_deposits(lambda: in_task(add, release_before_commit=True))

    def test_the_advice_for_a_release(self):
        def release(how):
            add()
            how(grant.release)

        grant = client.acquire(LOCK)
        self.assert_fails(holdfast.Invalid, "on_commit", lambda: release(lambda f: f()))
        grant = client.acquire(LOCK)
        self.assert_deposits(lambda: release(transaction.on_commit))
        grant = client.acquire(LOCK, release_before_commit=True)
        self.assert_deposits(lambda: release(lambda f: f()))

    def test_the_advice_for_a_fenced_block(self):
        is_mysql = connection.vendor == "mysql"
        gate = (MySQLGate if is_mysql else PostgresGate)(connection)
        with connection.cursor() as cursor:
            for statement in gate.install_sql() if is_mysql else [gate.install_sql()]:
                cursor.execute(statement)

        @contextlib.contextmanager
        def locked(isolation=None):
            with client.lock(LOCK, arm=[gate]) as grant:
                with gate.fenced(connection, grant, isolation=isolation):
                    yield

        def without_arming():
            with client.lock(LOCK) as grant, gate.fenced(connection, grant):
                add()

        for refused in locked()(add), without_arming:
            self.assert_fails(holdfast.Invalid, "on_commit.* middleware", refused)
        self.assert_deposits(lambda: transaction.on_commit(locked()(add)))
        self.assert_deposits(add, locked)
        # A fenced block's transaction keeps a further lock like any other.
        further = client.lock("further")(add)
        self.assert_deposits(further, locked)
        self.assertFalse(is_held("further"))
        self.assert_deposits(further, lambda: locked("read committed"))
        with self.assertRaisesRegex(holdfast.Invalid, "READ COMMITTED"):
            locked("repeatable read")(further)()

    def test_the_advice_for_a_high_isolation_level(self):
        is_mysql = connection.vendor == "mysql"
        session = "SESSION" if is_mysql else "SESSION CHARACTERISTICS AS"
        self.addCleanup(connection.close)
        for level in "REPEATABLE READ", "SERIALIZABLE":
            with connection.cursor() as cursor:
                cursor.execute(f"SET {session} TRANSACTION ISOLATION LEVEL {level}")
            self.assert_fails(holdfast.Invalid, "READ COMMITTED.* middleware")
            self.assert_deposits(add, lambda: client.lock(LOCK))
            self.assert_deposits(client.lock(LOCK, release_before_commit=True)(add))

    def test_the_advice_for_a_commit_by_hand(self):
        @contextlib.contextmanager
        def committing():
            transaction.set_autocommit(False)
            try:
                yield
                transaction.commit()
            finally:
                transaction.rollback()
                transaction.set_autocommit(True)

        @contextlib.contextmanager
        def locking():
            with client.lock(LOCK), committing():
                yield

        message = "autocommit is off.* middleware"
        self.assert_fails(holdfast.Invalid, message, views.deposit, committing)
        self.assert_deposits(add, locking)

    def test_a_permit_ends_with_its_block_and_a_shared_lock_does_not(self):
        def deposit():
            for options in {"limit": 3}, {"shared": True}:
                with client.lock(LOCK, **options):
                    self.assertTrue(is_held())
                self.assertEqual(is_held(), "shared" in options)
            add()

        self.assert_deposits(deposit)


class Action(Views, BankTest):
    path = "/accounts/7/deposit/"
    status = 200


class Admin(Views, BankTest):
    path = "/admin/bank/account/7/change/"
    status = 302
