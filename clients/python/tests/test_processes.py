"""Forks, signals, stalls and exit. Each test runs a program of its own."""

import pytest
from support import finish, start_python, until

pytestmark = pytest.mark.backends

FORKS = """
import gc, os, sys, threading, time, warnings

warnings.filterwarnings("ignore", "This process .* is multi-threaded")
client, other = holdfast.Client(ttl=3600), holdfast.Client(ttl=3600)
name = os.environ["NAME"]

def fork(inherited=None):
    if pid := os.fork():
        assert os.waitpid(pid, 0)[1] == 0
        return
    if inherited:
        try:
            inherited.check()
            sys.exit("the child holds its parent's lock")
        except holdfast.LockLost as error:
            assert error.cause == "forked" and inherited.wait_lost()
        inherited.release()
    with client.lock(name + " child"):
        gc.collect()
    client.close()
    sys.exit(0)  # runs finalizers and exit handlers

def assert_held():
    try:
        other.acquire(name, wait=0)
        sys.exit("the child freed its parent's lock")
    except holdfast.Busy:
        pass

fork()  # before the first use
grant = client.acquire(name)
fork(grant)  # while holding
assert_held()
grant.release()
fork()  # while idle

blocker, granted = other.acquire(name), []
waiter = threading.Thread(target=lambda: granted.append(client.acquire(name)))
waiter.start()
while '"waiters":1' not in "".join(os.popen('"$HOLDFAST_TEST_BINARY" lock get "$NAME" '
                                           '-o json').read().split()):
    time.sleep(0.01)
fork(blocker)  # while waiting
blocker.release()
waiter.join()  # hangs if the child has disturbed the waiting connection
assert_held()
granted[0].release()
"""


@pytest.mark.backends("psycopg")
def test_forks_never_disturb_the_parent(name):
    assert finish(start_python(FORKS, NAME=name)) == ("", "")


@pytest.mark.needs_server
def test_forks_never_disturb_a_parent_with_tls(name, tls):
    assert finish(start_python(FORKS, NAME=name, **tls)) == ("", "")


def test_the_first_check_after_a_gil_stall_raises(name):
    code = f"""
    import ctypes
    client = holdfast.Client(ttl=1)
    while True:
        try:
            grant = client.acquire({name!r})
            break
        except (holdfast.Unavailable, holdfast.LockLost):
            pass  # the machine is busy
    ctypes.PyDLL(None).sleep(1)  # keeps the GIL
    try:
        grant.check()
    except holdfast.LockLost as error:
        print(error.cause)
    """
    assert finish(start_python(code))[0] in ("expired\n", "unreachable\n")


@pytest.mark.parametrize("holding", [False, True])
def test_exit_ends_the_session_only_if_nothing_is_held(server, name, holding):
    code = f"""
    grant = holdfast.Client(ttl=3600, label={name!r}).acquire({name!r})
    if not {holding}:
        grant.release()
    """
    assert finish(start_python(code)) == ("", "")
    assert len(server.sessions(name)) == holding
    assert server.is_free(name) != holding


def test_threads_can_lock_after_the_main_thread_has_ended(server, name):
    code = f"""
    import threading
    def work():
        threading.main_thread().join()
        with holdfast.Client(ttl=3600).lock({name!r}):
            print("locked")
    threading.Thread(target=work).start()
    """
    by_name = server.address.replace("127.0.0.1", "localhost")
    assert finish(start_python(code, HOLDFAST_SERVER=by_name)) == ("locked\n", "")
    until(lambda: server.is_free(name))


def test_a_signal_handler_can_close_the_client(server, name):
    code = f"""
    import signal
    client = holdfast.Client(ttl=3600)
    signal.signal(signal.SIGALRM, lambda *_: client.close())
    try:
        with client.lock({name!r}) as grant:
            signal.setitimer(signal.ITIMER_REAL, 0.02)
            while True:
                grant.check()
    except holdfast.LockLost as error:
        print(error.cause)
    """
    assert finish(start_python(code))[0] == "closed\n"
    assert server.is_free(name)


def test_a_primary_that_closes_its_client_finishes_its_step(server, name):
    """Closing from a signal handler passed the lock on in the middle of a step."""
    code = f"""
    client, rival = holdfast.Client(ttl=3600), holdfast.Client(ttl=3600)
    def step(grant):
        client.close()
        print(grant.wait_lost())
        try:
            rival.acquire({name!r}, wait=0)
        except holdfast.Busy:
            print("still held")
    client.lead({name!r}, step)
    """
    assert finish(start_python(code))[0] == "True\nstill held\n"
    until(lambda: server.is_free(name))


def test_eventlet_is_refused():
    code = """
    import sys, types
    patcher = types.SimpleNamespace(is_monkey_patched=lambda name: name == "socket")
    sys.modules["eventlet.patcher"] = patcher
    try:
        holdfast.Client()
    except holdfast.Invalid as error:
        print(error)
    """
    assert "eventlet has patched" in finish(start_python(code))[0]
