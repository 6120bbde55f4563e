"""Checks the state that the pool passes to the decision, on a virtual clock."""

import socket
import ssl

import pytest

from holdfast._config.addresses import Address
from holdfast._network.pool import Pool
from holdfast._rpc.http import Connection, Endpoint

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
FIRST, SECOND = (Endpoint(Address("localhost", port), "127.0.0.1") for port in (1, 2))


@pytest.fixture
def attempt_times(monkeypatch):
    """Ask for attempts during five seconds. Each is accepted, and none is answered."""

    def run(pool, context, first_asked_at):
        times = {endpoint: [] for endpoint in first_asked_at}
        for at in (step / 4 for step in range(20)):
            monkeypatch.setattr("holdfast._network.pool.now", lambda at=at: at)
            for endpoint, start in first_asked_at.items():
                if at >= start and (connection := pool.take(endpoint, context, True)):
                    connection.connected = True
                    connection.socket.close()
                    times[endpoint].append(at)
        return times

    return run


def test_silent_tls_servers_share_one_repeat(attempt_times):
    times = attempt_times(Pool(15), TLS, {FIRST: 0, SECOND: 0.5})
    assert times == {FIRST: [0, 2.5], SECOND: [0.5, 4.5]}


def test_servers_without_tls_are_repeated_independently(attempt_times):
    times = attempt_times(Pool(15), None, {FIRST: 0, SECOND: 0.5})
    assert times == {FIRST: [0, 2, 4], SECOND: [0.5, 2.5, 4.5]}


def test_a_kept_connection_gets_more_time_and_delays_no_handshake(attempt_times):
    pool, kept = Pool(15), Connection(FIRST, TLS)
    kept.socket.close()
    kept.socket, peer = socket.socketpair()
    kept.connected = True
    with peer:
        pool.put(kept)
        times = attempt_times(pool, TLS, {FIRST: 0, SECOND: 0.5})
    assert times == {FIRST: [0, 3.75], SECOND: [0.5, 2.5]}
