"""Exceptions that arrive at any moment, as from Ctrl-C or a soft time limit."""

import asyncio
import contextlib
import dis
import gc
import signal
import sys
import time

import pytest
from support import PACKAGE, finish, in_full_tier, server_in_memory, start_python, until

import holdfast

pytestmark = pytest.mark.backends

SOURCE = str(PACKAGE / "src")


class Interrupt(BaseException):
    pass


@pytest.fixture(scope="module")
def node(resources):
    with server_in_memory() as running:
        yield running


@contextlib.contextmanager
def interrupt_at_next(tried, only_record=False):
    """Raise at the first place in the package that has not been tried.

    A signal handler also runs in the middle of a line, when a call has returned.
    Its exception once discarded a new grant there, which was reported as dropped.
    """
    after_call = {}

    def trace(frame, event, arg):
        if not frame.f_code.co_filename.startswith(SOURCE):
            return None
        frame.f_trace_opcodes = True
        # This may be the finalizer of a generator that `all` has left unfinished.
        # Python runs no signal handler there, and would ignore the exception.
        if event == "call" and frame.f_code.co_name == "<genexpr>":
            return trace
        if event == "opcode":
            operation = dis.opname[frame.f_code.co_code[frame.f_lasti]]
            if after_call.get(id(frame)) and operation.startswith("STORE_"):
                event = "line"
            if not operation.startswith("LOAD_FAST"):
                after_call[id(frame)] = operation.startswith("CALL")
        place = (frame.f_code, frame.f_lasti, event, frame.f_back.f_code)
        if event in ("call", "line") and place not in tried:
            tried.add(place)
            if not only_record:
                raise Interrupt
        return trace

    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(None)


class Gate:
    def arm(self, grant):
        pass


def use_block(block):
    with block:
        pass


def use_block_async(block):
    async def main():
        async with block:
            pass

    asyncio.run(main())


def use_handle(acquire):
    grant = acquire()
    try:
        grant.release()
    except Interrupt:
        grant.release()  # the handle is still the caller's
        raise


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize(
    "kind", ["block", "async", *in_full_tier("set", "handle", "busy", "new")]
)
def test_an_exception_at_every_line_leaves_nothing_held(
    connect, other, server, name, kind, caplog
):
    client = connect(ttl=12)
    anchor = client.acquire(name + " anchor")
    stored = client.lock(name, arm=[Gate()])
    stored_set = client.lock_all([name, name + " 2"])

    def wait_in_vain():
        with contextlib.suppress(holdfast.Busy, holdfast.Unavailable):
            client.acquire(name + " anchor", wait=0.001)

    work = {
        "block": lambda: use_block(stored),
        "async": lambda: use_block_async(stored),
        "set": lambda: use_block(stored_set),
        "handle": lambda: use_handle(lambda: client.acquire(name)),
        "busy": wait_in_vain,
        "new": lambda: use_block(unused.lock(name)),
    }[kind]
    kept = []  # the tracebacks must not be what releases the lock
    tried, count = set(), -1
    gc.collect()  # the finalizers of other tests' objects must not be interrupted
    if kind in ("new", "set"):  # only the places that a plain block lacks are left
        with interrupt_at_next(tried, only_record=True):
            use_block(client.lock(name))
    while count < len(tried):
        count = len(tried)
        unused = connect() if kind == "new" else client
        try:
            with interrupt_at_next(tried):
                work()
        except Interrupt as error:
            kept.append(error)
        use_block(unused.lock(name))
        if kind == "new":
            unused.close()
    assert len(kept) > 10
    until(lambda: server.is_free(name) and server.is_free(name + " 2"))
    server.await_waiters(anchor.name, 0)
    later = time.monotonic() + anchor.remaining() + 1
    until(lambda: anchor.check() or time.monotonic() + anchor.remaining() > later)
    anchor.release()
    assert "garbage-collected" not in caplog.text


def test_real_signals_never_stop_the_client(server, name):
    code = f"""
    import random, signal, time
    client = holdfast.Client(ttl=3600)
    block, count, armed = client.lock({name!r}), 0, False

    def interrupt(*_):
        if armed:
            raise KeyboardInterrupt

    signal.signal(signal.SIGALRM, interrupt)
    for _ in range(2):
        began = time.monotonic()
        with block:
            pair = 2 * (time.monotonic() - began)
    while count < 300:
        try:
            armed = True
            signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-5, min(pair, 0.01)))
            while True:  # this never ends if the exception is swallowed
                with block:
                    pass
        except KeyboardInterrupt:
            armed = False
            count += 1
    with holdfast.Client().lock({name!r}):
        print("free")
    """
    assert finish(start_python(code)) == ("free\n", "")


@pytest.mark.parametrize("thread", ["main", "other"])
def test_one_ctrl_c_ends_a_blocking_wait(other, server, name, thread):
    """The kernel may deliver the signal to any thread."""
    code = f"""
    import signal, sys, threading
    signal.signal(signal.SIGINT, signal.default_int_handler)
    threading.Thread(target=threading.Event().wait, daemon=True).start()
    if {thread == "other"}:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
    try:
        holdfast.Client(ttl=3600).acquire({name!r})
    except KeyboardInterrupt:
        print("interrupted")
        sys.stdin.read()
    """
    with other.lock(name), start_python(code) as program:
        server.await_waiters(name, 1)
        program.send_signal(signal.SIGINT)
        server.await_waiters(name, 0)
        assert finish(program) == ("interrupted\n", "")
