"""A PostgreSQL server that tests may crash and reconfigure, and what lies before it."""

import contextlib
import glob
import os
import select
import shutil
import signal
import socket
import socketserver
import subprocess
import tempfile
import threading
from pathlib import Path

import psycopg
from support import PATIENCE, until

PASSWORD = "hunter2"  # of the role app, which has no rights
_ACCOUNT = "postgres" if os.getuid() == 0 else None  # the servers refuse root


def program(name):
    debian = sorted(glob.glob("/usr/lib/postgresql/*/bin"), reverse=True)
    path = os.pathsep.join([*debian, os.environ["PATH"], "/usr/sbin"])
    assert (found := shutil.which(name, path=path)), f"{name} is not installed"
    return found


def sql(url, statement, *parameters):
    """Return the first column of each row."""
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(statement, parameters or None)
        return [row[0] for row in cursor] if cursor.description else []


class _Server:
    def __init__(self):
        self.directory = Path(tempfile.mkdtemp(dir="/dev/shm"))
        if _ACCOUNT:
            shutil.chown(self.directory, _ACCOUNT)
        # A bound socket keeps the port from others, also while the server is down.
        self._reservation = socket.socket()
        self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._reservation.bind(("127.0.0.1", 0))
        self.port = self._reservation.getsockname()[1]
        self.process = None

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exc_info):
        self.crash()
        self._reservation.close()
        shutil.rmtree(self.directory)

    def url(self, database="postgres", login="postgres"):
        return f"postgresql://{login}@127.0.0.1:{self.port}/{database}"

    def start(self):
        def answers():
            assert self.process.poll() is None, self.log()
            with contextlib.suppress(psycopg.OperationalError):
                return sql(self.url(), "SELECT 1")

        self.process = self._spawn(*self.command)
        until(answers)

    def crash(self):
        if self.process:
            self.process.send_signal(self.stop_signal)
            self.process.wait(PATIENCE)

    def log(self):
        return (self.directory / "log").read_text()

    def _spawn(self, name, *args):
        with open(self.directory / "log", "a") as log:
            options = dict(user=_ACCOUNT, cwd=self.directory, stdout=log, stderr=log)
            return subprocess.Popen([program(name), *map(str, args)], **options)

    def run(self, *command):
        assert self._spawn(*command).wait(PATIENCE) == 0, self.log()


class Postgres(_Server):
    """A new cluster, or a standby that stays as far as its primary is now."""

    stop_signal = signal.SIGQUIT

    def __init__(self, primary=None):
        super().__init__()
        data = self.directory / "data"
        self.command = ["postgres", "-FD", data, "-p", self.port, "-k", self.directory]
        self.command += ["-h127.0.0.1", "-B16MB"]
        if primary:
            self.run("pg_basebackup", "-ND", data, "-cfast", "-d", primary.url())
            self.run("touch", data / "standby.signal")
            return
        self.run("initdb", "-ND", data, "-Upostgres", "--locale=C", "-EUTF8")
        rules = data / "pg_hba.conf"
        rules.write_text("host all app 127.0.0.1/32 md5\n" + rules.read_text())

    def start_without_logins(self):
        """Recover without end, so that each login is told that the server starts."""
        self.run("touch", "data/standby.signal")
        earlier = self.log()
        self.process = self._spawn(*self.command, "--hot_standby=off")
        until(lambda: "entering standby mode" in self.log().removeprefix(earlier))

    def promote(self):
        self.run("pg_ctl", "promote", "-sD", "data")

    def configure(self, setting, value):
        sql(self.url(), f"ALTER SYSTEM SET {setting} = '{value}'")
        sql(self.url(), "SELECT pg_reload_conf()")
        until(lambda: sql(self.url(), f"SHOW {setting}") == [value])


class PgBouncer(_Server):
    """A pooler that gives consecutive transactions different sessions."""

    stop_signal = signal.SIGKILL
    command = ["pgbouncer", "ini"]

    def __init__(self, postgres, pool_size=10):
        super().__init__()
        (self.directory / "users").write_text(f'"postgres" ""\n"app" "{PASSWORD}"\n')
        lines = [
            "[databases]",
            f"* = host=127.0.0.1 port={postgres.port}",
            "[pgbouncer]",
            "listen_addr = 127.0.0.1",
            f"listen_port = {self.port}",
            "unix_socket_dir =",
            "auth_type = trust",
            "auth_file = users",
            "pool_mode = transaction",
            f"default_pool_size = {pool_size}",
            "server_round_robin = 1",
            "server_login_retry = 0",
        ]
        (self.directory / "ini").write_text("\n".join(lines) + "\n")


class Forwarder(socketserver.ThreadingTCPServer):
    """Counts the connections to a port, and can make them fall silent."""

    daemon_threads = allow_reuse_address = True

    def __init__(self, upstream_port, port=0):
        super().__init__(("127.0.0.1", port), None)
        self.port, self.upstream_port = self.server_address[1], upstream_port
        self.open, self.silent, self.most = set(), set(), 0

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.02,)).start()
        return self

    def __exit__(self, *exc_info):
        self.shutdown()
        self.server_close()

    def silence(self):
        self.silent |= self.open

    def finish_request(self, client, _):
        self.open.add(client)
        self.most = max(self.most, len(self.open))
        with contextlib.suppress(OSError):
            with socket.create_connection(("127.0.0.1", self.upstream_port)) as server:
                self._copy(client, server)
        self.open.discard(client)

    def _copy(self, client, server):
        for end in (client, server):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            source = select.select([client, server], [], [])[0][0]
            if not (data := source.recv(1 << 16)):
                return
            if client not in self.silent:
                (server if source is client else client).sendall(data)
