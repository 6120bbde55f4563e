"""A child took its parent's transaction for its own, and never freed its locks."""

import os
import traceback
import warnings

from bank.support import LOCK, BankTest, balance, client, is_held
from bank.views import add
from django.db import connection, transaction


def in_child(function):
    """Return whether a function succeeds in a forked process."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        pid = os.fork()
    if pid:
        return os.waitpid(pid, 0)[1] == 0
    try:
        function()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


@transaction.atomic
def atomically(function):
    return function()


class Forks(BankTest):
    def test_a_child_frees_its_locks(self):
        def child():
            with client.lock(LOCK):
                pass
            assert not is_held()
            assert client.run_once_for(LOCK, str(os.getpid()), lambda grant: None)

        with transaction.atomic():
            client.acquire("parent").release()
            self.assertTrue(in_child(child))
            self.assertTrue(is_held("parent"))
        self.assertFalse(is_held("parent"))

    def test_a_childs_own_transaction_keeps_its_lock(self):
        def deposit():
            with client.lock(LOCK):
                add()
            assert is_held()

        def child():
            connection.connect()
            atomically(deposit)
            assert not is_held()

        def parent():
            client.acquire("parent").release()
            self.assertTrue(in_child(child))

        # If the child collected the inherited login, it would end the parent's too.
        self.login = connection.connection
        atomically(parent)
        self.assertEqual(balance(), 1)
