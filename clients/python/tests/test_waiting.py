"""A caller gets its wait, and a host that cannot arm leaves the lock to others."""

import asyncio
import http.server
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, Daemon, Server, reserved_address, until

import holdfast
import holdfast.testing
from holdfast._runtime.time import now
from holdfast.gates import HttpGate

HOUR = 3600


class Front(http.server.ThreadingHTTPServer):
    """The arming route behind a load balancer, which answers with `status`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.status, self.refusal, self.requests = 502, None, []
        self.before_answer = lambda: None

    def tokens(self):
        return [headers["Fencing-Token"] for headers in self.requests]

    def await_retry(self):
        count = len(self.requests)
        until(lambda: len(self.requests) >= count + 2)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        status, refusal = self.server.status, self.server.refusal
        self.server.requests.append(self.headers)
        self.server.before_answer()
        self.send_response(status)
        if refusal and status != 204:
            self.send_header("Fencing-Refused", refusal)
        self.end_headers()

    def log_message(self, *args):
        pass


@pytest.fixture
def front():
    with Front() as running:
        threading.Thread(target=running.serve_forever, args=(0.02,)).start()
        yield running
        running.shutdown()


def call(kind, client, name, work, gate, wait=HOUR):
    """Do `work` under a lock in one of the client's ways."""
    options = {"wait": wait, "arm": [gate]}

    async def hold_async():
        async with client.lock(name, once_per=HOUR, **options) as grant:
            work(grant)

    def hold(block):
        with block as grant:
            work(grant)

    def run(key_call):
        return key_call(name, "monday", work, **options)

    return {
        "lock": lambda: hold(client.lock(name, **options)),
        "set": lambda: hold(client.lock_all([name, name + " 2"], **options)),
        "period": lambda: hold(client.lock(name, once_per=HOUR, **options)),
        "async period": lambda: asyncio.run(hold_async()),
        "key": lambda: run(client.run_once_for),
        "async key": lambda: asyncio.run(run(client.run_once_for_async)),
        "election": lambda: client.lead(name, work, arm=[gate]),
    }[kind]()


@pytest.mark.backends("psycopg")
@pytest.mark.parametrize("kind", ["lock", "set", "key", "async key", "election"])
def test_a_host_that_cannot_arm_gives_back(kind, client, other, name, pool, front):
    """It retried while it held the lock, which stopped all other hosts."""
    done = []
    broken = pool.submit(call, kind, client, name, done.append, HttpGate(front.url))
    front.await_retry()
    with other.lock_all([name, name + " 2"], wait=PATIENCE):
        assert not broken.done()
        front.status = 204
    broken.result(PATIENCE)
    assert len(done) == 1


@pytest.mark.parametrize("kind", ["period", "async period"])
def test_a_period_is_unused_between_attempts(kind, client, other, name, pool, front):
    done = []
    broken = pool.submit(call, kind, client, name, done.append, HttpGate(front.url))
    front.await_retry()
    front.status = 204
    broken.result(PATIENCE)
    assert len(done) == 1 and len(set(front.tokens())) > 2
    with pytest.raises(holdfast.Closed):
        other.acquire(name, once_per=HOUR)


@pytest.mark.backends("psycopg")
def test_a_healthy_host_takes_over_the_key(client, other, name, pool, front):
    done, gate = [], HttpGate(front.url)
    broken = pool.submit(call, "key", client, name, done.append, gate)
    front.await_retry()
    assert other.run_once_for(name, "monday", done.append, wait=PATIENCE)
    assert broken.result(PATIENCE) is False and len(done) == 1


@pytest.mark.backends("psycopg")
@pytest.mark.parametrize("retry_failed", [False, True])
def test_a_key_that_is_only_being_armed_is_not_skipped(
    client, other, server, name, pool, front, retry_failed
):
    def run(wait):
        options = {"wait": wait, "retry_failed": retry_failed}
        return other.run_once_for(name, "monday", id, **options)

    answer = threading.Event()
    front.before_answer = lambda: answer.wait(PATIENCE)
    broken = pool.submit(call, "key", client, name, id, HttpGate(front.url), wait=0)
    until(lambda: front.requests)
    with pytest.raises(holdfast.Busy):
        run(0.05)
    healthy = pool.submit(run, PATIENCE)
    server.await_waiters(name, 1)
    answer.set()
    assert healthy.result(PATIENCE)
    assert isinstance(broken.exception(PATIENCE), holdfast.Unavailable)


@pytest.mark.backends("psycopg")
@pytest.mark.parametrize("kind", ["key", "async key"])
def test_a_try_does_not_wait_for_a_holder_that_arms(
    kind, client, other, name, pool, front
):
    answer, gate = threading.Event(), HttpGate(front.url)
    front.status, front.before_answer = 204, lambda: answer.wait(HOUR)
    holder = pool.submit(call, "key", client, name, id, gate)
    try:
        until(lambda: front.requests)
        late = pool.submit(call, kind, other, name, pytest.fail, gate, wait=0)
        assert late.result(PATIENCE) is False
    finally:
        answer.set()
    assert holder.result(PATIENCE)


@pytest.mark.backends("psycopg")
def test_a_scheduler_soon_learns_that_a_slow_holder_has_started(
    client, other, server, name, pool, front, monkeypatch
):
    monkeypatch.setattr("holdfast._engine.channel._KEY_START_SECONDS", HOUR)
    monkeypatch.setattr("holdfast._engine.channel._MAX_POLL_SECONDS", HOUR)
    answer, finish = threading.Event(), threading.Event()
    front.status, front.before_answer = 204, lambda: answer.wait(PATIENCE)
    gate = HttpGate(front.url)
    holder = pool.submit(call, "key", client, name, lambda _: finish.wait(), gate)
    try:
        until(lambda: front.requests)
        late = pool.submit(
            other.run_once_for, name, "monday", pytest.fail, skip_running=True
        )
        server.await_waiters(name, 1)
        time.sleep(0.3)  # longer than the pause before the first poll
        answer.set()
        assert late.result(PATIENCE) is False
    finally:
        finish.set()
    assert holder.result(PATIENCE)


@pytest.mark.parametrize("kind", ["lock", "async key"])
def test_a_long_time_in_the_queue_starts_the_gates_minute_again(
    kind, client, other, server, name, pool, front, monkeypatch
):
    """The first attempt of a second outage ended the call."""
    done, gate, skipped = [], HttpGate(front.url), 0
    for module in ["_acquisition", "_recovery", "_arming.attempt"]:
        monkeypatch.setattr(f"holdfast.{module}.now", lambda: now() + skipped)
    patient = pool.submit(call, kind, client, name, done.append, gate, wait=None)
    front.await_retry()
    with other.lock(name):
        server.await_waiters(name, 1)
        skipped = HOUR
    with other.lock(name):  # after one more attempt
        front.status = 204
    patient.result(PATIENCE)
    assert len(done) == 1


@pytest.mark.parametrize("kind", ["lock", "set", "async key"])
def test_a_wait_that_ends_behind_a_holder_reports_the_gate(
    kind, client, other, server, name, pool, front
):
    def queue_a_rival():
        front.before_answer = lambda: None
        rivals.append(pool.submit(other.acquire, name))
        server.await_waiters(name, 1)

    rivals, front.before_answer = [], queue_a_rival
    client.acquire(name).release()  # opens the session
    with pytest.raises(holdfast.Unavailable, match="HTTP 502"):
        call(kind, client, name, pytest.fail, HttpGate(front.url), wait=0.5)
    rivals[0].result(PATIENCE).release()


@pytest.mark.backends("psycopg")
def test_a_wait_that_ends_behind_an_arming_key_reports_the_gate(
    client, other, server, name, pool, front
):
    """Two replicas failed to arm, and one of them reported a skip."""

    class Slow:
        def arm(self, grant):
            has_ended.wait(PATIENCE)

    def queue_a_rival():
        front.before_answer = lambda: None
        rivals.append(pool.submit(call, "key", other, name, id, Slow()))
        server.await_waiters(name, 1)

    rivals, has_ended, front.before_answer = [], threading.Event(), queue_a_rival
    client.acquire(name).release()  # opens the session
    with pytest.raises(holdfast.Unavailable, match="HTTP 502"):
        call("key", client, name, pytest.fail, HttpGate(front.url), wait=0.5)
    has_ended.set()
    assert rivals[0].result(PATIENCE)


@pytest.mark.parametrize("kind", ["lock", "async key"])
def test_the_lock_is_kept_while_an_older_write_drains(kind, client, name, pool, front):
    front.status, front.refusal = 503, "undrained"
    waiting = pool.submit(call, kind, client, name, id, HttpGate(front.url))
    front.await_retry()
    front.status = 204
    waiting.result(PATIENCE)
    assert len(set(front.tokens())) == 1


def test_an_applications_gate_may_drain(client, name):
    class Draining:
        def arm(self, grant):
            tokens.append(grant.token)
            if len(tokens) < 4:
                raise holdfast.Refused("undrained", "an older write is running")

    tokens = []
    for wait in (None, 0):
        with pytest.raises(holdfast.Refused):
            client.acquire(name, wait=wait, arm=[Draining()])
    with client.lock(name, wait=HOUR, arm=[Draining()]) as grant:
        assert tokens[2:] == [grant.token] * 2


def test_a_wrapper_that_passes_the_error_on_gets_the_wait(client, name, pool, front):
    class Wrapper:
        def arm(self, grant):
            HttpGate(front.url).arm(grant)

    with pytest.raises(holdfast.Unavailable):
        client.acquire(name, arm=[Wrapper()])
    assert len(front.requests) == 1
    waiting = pool.submit(call, "lock", client, name, id, Wrapper())
    front.await_retry()
    front.status = 204
    waiting.result(PATIENCE)


def test_the_lock_is_kept_if_the_service_cannot_refund(name, pool, front, monkeypatch):
    """Before cluster version 4, the caller would meet its own closing."""
    service, done = holdfast.testing.Service(), []
    serve = service._core.call

    def without_refunds(method, *args):
        return holdfast.Invalid() if method == "RefundPeriod" else serve(method, *args)

    monkeypatch.setattr(service._core, "call", without_refunds)
    with service.client() as client:
        gate = HttpGate(front.url)
        waiting = pool.submit(call, "period", client, name, done.append, gate)
        front.await_retry()
        front.status = 204
        waiting.result(PATIENCE)
    assert len(done) == 1 and len(set(front.tokens())) == 1


def test_a_session_that_ends_while_arming_costs_no_work(client, server, name):
    class Slow:
        def arm(self, grant):
            if not tokens:
                server.expel(server.lock(name)["holders"][0]["sessionId"])
            tokens.append(grant.token)

    tokens, done = [], []
    assert call("key", client, name, done.append, Slow())
    assert [grant.token for grant in done] == tokens[1:]


@pytest.mark.backends("psycopg")
def test_a_set_starts_again_after_its_session(client, other, server, name, pool):
    def hold_both():
        with client.lock_all([name, name + " 2"], wait=HOUR) as locks:
            return len(locks)

    with other.lock(name + " 2"):
        waiting = pool.submit(hold_both)
        server.await_waiters(name + " 2", 1)
        lost = server.lock(name)["holders"][0]["sessionId"]
        server.expel(lost)
    client.acquire(name + " 3", wait=PATIENCE).release()  # it learns of the end
    assert waiting.result(PATIENCE) == 2


@pytest.mark.full
def test_a_wait_outlasts_a_ttl_of_refusals(connect, tmp_path):
    """A request was given up after one TTL, although its session was alive."""
    with Server(tmp_path, "--max-state-bytes", "100") as full:
        client, began = connect(full.ready().address, ttl=3), time.monotonic()
        with pytest.raises(holdfast.Unavailable):
            client.acquire("job", once_for="monday", wait=6)
        assert time.monotonic() - began >= 6


@pytest.mark.parametrize(
    "kind, wait",
    [("lock", None), pytest.param("async key", HOUR, marks=pytest.mark.full)],
)
def test_a_lone_caller_outlasts_a_restart_of_the_proxy(
    kind, wait, client, name, pool, front, tmp_path, caplog
):
    def proxy():
        flags = ("--upstream", front.url, "--lock", name, "--marks", "marks")
        limit = ("--upstream-max-request", "1s")
        return Daemon(tmp_path, "gate", "http", *flags, *limit, address=address)

    done = []
    with reserved_address() as address:
        gate = HttpGate(f"http://{address}")
        with proxy(), client.lock(name, arm=[gate]) as old:
            pass
        waiting = pool.submit(call, kind, client, name, done.append, gate, wait)
        until(lambda: "cannot be armed" in caplog.text)
        with proxy():
            waiting.result(PATIENCE)
            with pytest.raises(holdfast.Refused, match="stale"):
                gate.arm(old.token)
    assert len(done) == 1


def test_a_pause_needs_no_thread_and_can_be_cancelled(
    client, server, name, front, monkeypatch
):
    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        gates = [HttpGate(front.url)]
        waiting = asyncio.create_task(client.acquire_async(name, wait=HOUR, arm=gates))
        while not front.requests:
            await asyncio.sleep(0.01)
        await asyncio.to_thread(until, lambda: server.is_free(name))
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    monkeypatch.setattr("holdfast._arming.retries.Retries._pause", lambda *_: 600)
    asyncio.run(asyncio.wait_for(main(), PATIENCE))
    assert len(front.requests) == 1


def test_closing_ends_a_pause(client, server, name, pool, front, monkeypatch):
    monkeypatch.setattr("holdfast._arming.retries.Retries._pause", lambda *_: 600)
    waiting = pool.submit(call, "lock", client, name, id, HttpGate(front.url))
    until(lambda: front.requests and server.is_free(name))
    client.close()
    assert isinstance(waiting.exception(PATIENCE), holdfast.Unavailable)


@pytest.mark.parametrize("status", [401, 403])
def test_headers_authenticate_the_arming_route(client, name, front, status):
    secret = f"Bearer {os.urandom(8).hex()}"
    gate = HttpGate(front.url, headers={"Authorization": secret})
    front.status = status
    for each, cause in ((HttpGate(front.url), "missing"), (gate, "not accepted")):
        with pytest.raises(holdfast.Unavailable, match=f"{status}.*{cause}") as caught:
            client.acquire(name, wait=HOUR, arm=[each])
        assert secret not in str(caught.value) and "served" not in str(caught.value)
    front.status = 204
    with client.lock(name, arm=[gate]) as grant:
        assert front.tokens()[2:] == [grant.token]
    assert [each["Authorization"] for each in front.requests] == [None, secret, secret]


@pytest.mark.parametrize(
    "headers",
    [
        "Authorization: hunter2",
        {"Authorization: hunter2": ""},
        {"Authorization": "hunter2\n"},
        {"Authorization": b"hunter2"},
        {"fencing-token": "hunter2"},
    ],
)
def test_bad_headers_are_refused_without_quoting_them(headers):
    with pytest.raises(holdfast.Invalid, match="header") as caught:
        HttpGate("http://127.0.0.1:1", headers=headers)
    assert "hunter2" not in str(caught.value)
