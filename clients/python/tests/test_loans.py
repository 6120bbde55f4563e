"""A lone thread that reads its own responses while the worker sleeps."""

import asyncio
import contextlib
import gc
import select
import sys
import threading
import weakref

import pytest
from support import PACKAGE, PATIENCE, finish, server_in_memory, start_python, until

import holdfast
from holdfast._network import lent_stream
from holdfast._session import loan

SOURCE = str(PACKAGE / "src")
LOAN_CALLS = (loan.Loan.acquire.__code__, loan.Loan.release.__code__)


@pytest.fixture(scope="module")
def node(resources):
    with server_in_memory() as running:
        yield running


@pytest.fixture(autouse=True)
def eager_loans(monkeypatch):
    """Lend at once, and let the caller get its response on a busy machine too."""
    monkeypatch.setattr(loan, "_CALLS_BEFORE_LOAN", 1)
    monkeypatch.setattr(lent_stream, "_RESPONSE_SECONDS", 0.1)
    monkeypatch.setattr(lent_stream, "_RECALL_TRIES", 2)


@pytest.fixture(params=["plain", pytest.param("tls", marks=pytest.mark.full)])
def any_transport(request, monkeypatch, environment):
    if request.param == "tls":
        for variable, value in request.getfixturevalue("tls").items():
            monkeypatch.setenv(variable, value)


def borrow(client, name):
    """Make calls until one has not needed the worker."""
    loans = client._state().loans

    def pair():
        before = loans._loan
        client.acquire(name + " warm-up").release()
        return before is not None and loans._loan is before  # a wake-up would end it

    pair()
    until(pair)


@contextlib.contextmanager
def at_next_place(tried, handler):
    """Call `handler` as a signal would, at the first untried line of a loan's call."""
    called = []

    def trace(frame, event, arg):
        if called or not frame.f_code.co_filename.startswith(SOURCE):
            return None
        place, caller = [event, frame.f_lineno], frame
        while caller and caller.f_code not in LOAN_CALLS:
            place.append(caller.f_code)
            caller = caller.f_back
        if caller is None:
            return None
        place = (*place, caller.f_code, caller.f_lineno)
        if event == "line" and place not in tried:
            tried.add(place)
            called.append(place)
            handler()
        return trace

    sys.settrace(trace)
    try:
        yield called
    finally:
        sys.settrace(None)


def every_place():
    """Yield the set of tried places, until several runs have found no new one."""
    tried, misses = set(), 0
    gc.collect()  # the finalizers of other tests' objects must not be interrupted
    while misses < 10:
        count = len(tried)
        yield tried
        misses = misses + 1 if len(tried) == count else 0
    assert len(tried) > 100


def test_an_exception_at_every_line_leaves_nothing_held(any_transport, connect, name):
    def interrupt():
        raise TimeoutError  # an OSError, which must not pass for the socket's own

    client = connect()
    anchor, kept = client.acquire(name + " anchor"), []
    for tried in every_place():
        borrow(client, name)
        try:
            with at_next_place(tried, interrupt) as called, client.lock(name):
                pass
        except TimeoutError as error:
            kept.append(error)  # the traceback must not be what releases the lock
        else:
            assert not called
        client.acquire(name, wait=PATIENCE).release()
    anchor.check()
    anchor.release()


def test_interrupted_acquires_do_not_pile_up_sockets(client, name, monkeypatch):
    """A withdrawn acquire is in a reference cycle, which must not hold the socket."""
    sockets, write = weakref.WeakSet(), lent_stream.FrameExchange.write

    def interrupt(exchange, method, fields):
        if method != "Acquire":
            return write(exchange, method, fields)
        sockets.add(exchange.stream.socket)
        raise TimeoutError

    def is_interrupted():
        try:
            client.acquire(name).release()
        except TimeoutError:
            return True
        return False

    gc.disable()
    try:
        for _ in range(5):
            borrow(client, name)
            with monkeypatch.context() as patch:
                patch.setattr(lent_stream.FrameExchange, "write", interrupt)
                until(is_interrupted)
        until(lambda: len(sockets) <= 1)  # the worker refers to its last timer
    finally:
        gc.enable()


@pytest.mark.full
def test_a_handler_can_use_the_client_at_every_line(any_transport, connect, name):
    def use_client():
        with client.lock(name + " inner", wait=PATIENCE) as inner:
            assert inner.token.endswith("inner")

    client, numbers = connect(), []
    for tried in every_place():
        borrow(client, name)
        with at_next_place(tried, use_client):
            with client.lock(name + " outer", wait=PATIENCE) as grant:
                assert grant.token.endswith("outer")
                numbers.append(grant.token_number)
    assert numbers == sorted(set(numbers))
    connect().acquire(name + " outer", wait=PATIENCE).release()


@pytest.mark.full
def test_a_handler_can_close_the_client_at_every_line(connect, server, name):
    for tried in every_place():
        client = connect()
        borrow(client, name)
        with contextlib.suppress(holdfast.Invalid, holdfast.LockLost):
            with at_next_place(tried, client.close), client.lock(name):
                pass
        client.close()
        until(lambda: server.is_free(name))


def test_a_stalled_borrower_delays_no_renewal_or_report(
    connect, server, name, monkeypatch
):
    client, lost = connect(ttl=6), threading.Event()
    receive = lent_stream.FrameExchange._receive

    def stall(exchange):
        if not lost.is_set():
            server.revoke(name)
            assert lost.wait(PATIENCE)  # only a keepalive brings this news
            client.acquire(name + " inner", wait=PATIENCE).release()
        return receive(exchange)

    borrow(client, name)
    grant = client.acquire(name)
    grant.on_lost(lambda error: lost.set())
    monkeypatch.setattr(lent_stream.FrameExchange, "_receive", stall)
    borrow(client, name)
    assert lost.is_set()
    grant.release()


def test_holds_count_before_the_worker_knows_them(client, server, name):
    borrow(client, name)
    with client.lock(name), pytest.raises(holdfast.HeldByYou):
        client.acquire(name)
    borrow(client, name)
    grant, lost = client.acquire(name), threading.Event()
    grant.on_lost(lambda error: lost.set())
    client.close()
    assert lost.wait(PATIENCE) and not server.is_free(name)
    grant.release()
    until(lambda: server.is_free(name))


def test_the_worker_forgets_a_hold_that_a_borrower_released(client, name):
    grant = client.acquire(name)
    borrow(client, name)
    grant.release()
    until(lambda: not grant._session.holds)


def test_refusals_and_waits_take_the_ordinary_path(client, other, server, pool, name):
    grant = other.acquire(name)
    borrow(client, name)
    with pytest.raises(holdfast.Busy):
        client.acquire(name, wait=0)
    borrow(client, name)
    pool.submit(lambda: (server.await_waiters(name, 1), grant.release()))
    with pytest.raises(holdfast.LockLost), client.lock(name):
        server.revoke(name, now=True)
        borrow(client, name)  # only the response to the release shows the loss


def test_a_release_wakes_those_that_wait_for_a_loss(client, pool, name):
    with client.lock(name) as grant:
        waiter = pool.submit(grant.wait_lost)
        until(lambda: grant._holds[0].loss_waiters)
        borrow(client, name)
    assert waiter.result(PATIENCE) is False


@pytest.mark.full
def test_a_frozen_server_does_not_extend_a_wait(connect, server, name):
    client = connect(ttl=6)
    borrow(client, name)
    server.pause()
    try:
        with pytest.raises(holdfast.Unavailable):
            client.acquire(name, wait=0.01)
    finally:
        server.resume()
    client.acquire(name, wait=PATIENCE).release()


def test_close_withdraws_an_acquire_that_its_caller_sent(
    client, server, pool, name, monkeypatch
):
    def close_instead(exchange):
        select.select([exchange.stream.socket], [], [], PATIENCE)
        pool.submit(client.close, grace=2 * PATIENCE)
        until(lambda: client._state().closed)

    with client.lock(name + " running"):  # it keeps the session open
        borrow(client, name)
        monkeypatch.setattr(lent_stream.FrameExchange, "read", close_instead)
        with pytest.raises(holdfast.Invalid):
            until(lambda: client.acquire(name).release())
        until(lambda: server.is_free(name))


def test_threads_and_tasks_exclude_a_borrower(any_transport, connect, pool, name):
    client, events = connect(), []

    def in_thread():
        for _ in range(3):
            with client.lock(name) as grant:
                events.append(grant.token_number)

    async def in_task():
        async with client.lock(name) as grant:
            events.append(grant.token_number)

    for _ in range(15):
        borrow(client, name)
        others = [pool.submit(in_thread), pool.submit(asyncio.run, in_task())]
        in_thread()
        for future in others:
            future.result(PATIENCE)
    assert events == sorted(set(events)) and len(events) == 15 * 7


def test_a_forked_child_leaves_the_loan_alone(name):
    code = f"""
    import os, warnings
    warnings.simplefilter("ignore", DeprecationWarning)  # for a fork with threads
    holdfast._network.lent_stream._RESPONSE_SECONDS = 1
    client = holdfast.Client(ttl=3600)
    for _ in range(20):
        client.acquire({name!r}).release()
    with client.lock({name!r}) as grant:
        if os.fork() == 0:
            grant.release()
            try:
                client.acquire({name!r}, wait=0)
            except holdfast.Busy:
                print("busy")
            os._exit(0)
        os.wait()
    with client.lock({name!r}):
        print("free")
    """
    assert finish(start_python(code)) == ("busy\nfree\n", "")
