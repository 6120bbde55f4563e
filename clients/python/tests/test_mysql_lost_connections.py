"""mysqlclient calls a lost connection open, and keeps the number of its socket."""

import contextlib
import fcntl
import os
import socket

import MySQLdb
import pytest
from support import PATIENCE
from test_gate_errors import mysql_database

import holdfast
from holdfast.gates import MySQLGate


@pytest.fixture
def connect_mysql():
    with mysql_database(MySQLdb) as (connect, cursor):
        for statement in MySQLGate.install_sql():
            cursor.execute(statement)
        yield connect


def lose(connection):
    """Break a connection, and let the driver notice that."""
    with socket.socket(fileno=os.dup(connection.fileno())) as copy:
        copy.shutdown(socket.SHUT_RDWR)
    with pytest.raises(MySQLdb.OperationalError):
        connection.query("DO 0")


@pytest.mark.parametrize("error_is_known", [True, False])
def test_a_lender_sees_the_drivers_error(
    error_is_known, connect_mysql, client, name, monkeypatch
):
    """It got an OSError instead, so it never connected again after a restart."""

    @contextlib.contextmanager
    def lend():
        try:
            yield connections[-1]
        except MySQLdb.OperationalError:
            connections.append(connect_mysql())
            raise

    if not error_is_known:  # as after a failure of TLS
        monkeypatch.setattr("holdfast.gates._mysql.errors.DISCONNECTED", ())
    connections = [connect_mysql()]
    gate = MySQLGate(lend)
    client.acquire(name, arm=[gate]).release()
    lose(connections[0])
    client.acquire(name, wait=PATIENCE, arm=[gate]).release()
    assert len(connections) == 2


def test_a_failed_block_leaves_another_socket_alone(connect_mysql, client, name):
    """Its rollback shut down the socket that had taken the connection's number."""
    gate, connection = MySQLGate(connect_mysql), connect_mysql()
    number = connection.fileno()
    near, far = socket.socketpair()
    with near, far, client.lock(name, arm=[gate]) as grant:
        with pytest.raises((LookupError, holdfast.HoldfastError)):
            with gate.fenced(connection, grant):
                lose(connection)
                reused = socket.socket(fileno=fcntl.fcntl(near, fcntl.F_DUPFD, number))
                raise LookupError
        with reused:
            reused.sendall(b"x")
            assert far.recv(1) == b"x"
