import concurrent.futures
import contextlib
import faulthandler
import functools
import http.server
import os
import secrets
import subprocess
import tempfile
import threading

import page
import psycopg
import pytest
from engine import VARIANTS, Engine
from postgres import PASSWORD, PgBouncer, Postgres, sql
from support import PACKAGE, Daemon, Server, cli, in_full_tier, resource, until

import holdfast
from holdfast._engine import drivers
from holdfast.gates import PostgresGate

collect_ignore = ["bank_project"]  # Django runs these

# Does for a child process what the fixture `server` does for the test.
SELECT_BACKEND = """import functools, holdfast._engine.drivers as drivers
drivers._DRIVERS = {{{driver!r}: drivers._DRIVERS[{driver!r}]}}
holdfast.Client = functools.partial(holdfast.Client, engine={address!r})
"""
STDERR = pytest.StashKey[int]()


def pytest_addoption(parser):
    parser.addoption(
        "--all-variants",
        action="store_true",
        help="run the engine's tests on both drivers, with and without PgBouncer",
    )


def pytest_configure(config):
    config.stash[STDERR] = os.dup(2)  # pytest captures the original during a test
    config.add_cleanup(functools.partial(os.close, config.stash[STDERR]))


def pytest_xdist_setupnodes(config, specs):
    """Start the resources once, so that all workers inherit their addresses."""
    cleanup = contextlib.ExitStack()
    config.add_cleanup(cleanup.close)
    cleanup.enter_context(running_resources(workers=len(specs)))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item):
    """Limit the time again, because pytest cancels its timeout when a test fails."""
    if timeout := float(item.config.getini("faulthandler_timeout")):
        stderr = item.config.stash[STDERR]
        faulthandler.dump_traceback_later(timeout, file=stderr, exit=True)


def pytest_runtest_logreport(report):
    """Names a failure at once. pytest itself does so only at the end."""
    if report.failed:
        crash = getattr(report.longrepr, "reprcrash", None)
        cause = (crash.message if crash else str(report.longrepr)).partition("\n")[0]
        print(f"\nFAILED {report.nodeid} - {cause}", flush=True)


def pytest_generate_tests(metafunc):
    """Choose the backends of a test that does not list them itself."""
    test = metafunc.definition
    if any(mark.args[0] == "backend" for mark in test.iter_markers("parametrize")):
        return
    shared = test.get_closest_marker("backends")
    if "lockdb" in metafunc.fixturenames:
        required = [VARIANTS[0]]
    elif "service" in metafunc.fixturenames:
        required = ["server", "double"]
    elif shared and not test.get_closest_marker("needs_server"):
        required = ["server", *shared.args]
    else:
        return
    others = [each for each in variants_of(metafunc, required) if each not in required]
    metafunc.parametrize("backend", [*required, *in_full_tier(*others)])


def variants_of(metafunc, required):
    """Return the engine's first variant and one more.

    A file's tests take turns by their position in it, which no selection changes.
    """
    if metafunc.config.getoption("all_variants"):
        return VARIANTS
    first, *others = VARIANTS
    tests = [name for name in vars(metafunc.module) if name.startswith("test_")]
    turn = tests.index(metafunc.definition.name) % len(others)
    return [first, next((each for each in others if each in required), others[turn])]


@contextlib.contextmanager
def running_resources(workers):
    """Have the Go test build holdfast and start the databases, unless it runs us."""
    if "HOLDFAST_TEST_BINARY" in os.environ:
        yield
        return
    with tempfile.TemporaryDirectory() as directory:
        program = f"{directory}/resources"
        build = ["go", "test", "-tags", "integration", "-vet=off", "-c", "-o", program]
        subprocess.run(build, cwd=PACKAGE, check=True)
        # The program stops its servers when its input is closed.
        with subprocess.Popen(
            [program, "-test.run=^TestPytest$", f"-test.parallel={workers}", "-serve"],
            cwd=PACKAGE,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # Ctrl-C must not keep it from cleaning up
        ) as process:
            lines = []
            while (line := process.stdout.readline()) != "ready\n":
                assert line, "the test servers did not start:\n" + "\n".join(lines)
                lines.append(line.rstrip("\n"))
            os.environ.update(line.split("=", 1) for line in lines)
            yield
            process.communicate()


@pytest.fixture(scope="session", autouse=True)
def resources():
    with running_resources(workers=1):
        yield


@pytest.fixture(scope="session")
def node(resources, tmp_path_factory):
    directory = tmp_path_factory.mktemp("server")
    key = directory / "signing.pem"
    subprocess.run(
        ["openssl", "genpkey", "-algorithm", "ed25519", "-out", key], check=True
    )
    with Server(directory, "--sequencer-key", key) as running:
        yield running.ready()


@pytest.fixture(scope="session")
def cluster():
    """This worker's own PostgreSQL, which a test may crash and reconfigure."""
    with Postgres() as running:
        sql(running.url(), f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")
        yield running


@pytest.fixture(scope="session")
def pooler(cluster):
    with PgBouncer(cluster) as running:
        yield running


@pytest.fixture(scope="session")
def installed_engine(resources, cluster):
    engine = Engine(cluster)
    engine.cli("run", "install", "--ttl=5m", "--once-for=first", "--", "true")
    return engine


@pytest.fixture
def backend():
    """What keeps the locks: "server", "double" or one of the engine's variants."""
    return "server"


@pytest.fixture
def server(request, backend, monkeypatch):
    """The backend, which `holdfast.Client()` uses here and under `start_python`."""
    if backend not in VARIANTS:
        return request.getfixturevalue("node")
    if "lockdb" in request.fixturenames:
        engine = Engine(request.getfixturevalue("cluster"))
        request.addfinalizer(engine.drop)
    else:
        engine = request.getfixturevalue("installed_engine")
    driver, _, pooled = backend.partition("-")
    engine.entrance = request.getfixturevalue("pooler" if pooled else "cluster")
    monkeypatch.setattr(drivers, "_DRIVERS", {driver: drivers._DRIVERS[driver]})
    client = functools.partial(holdfast.Client, engine=engine.address)
    monkeypatch.setattr(holdfast, "Client", client)
    code = SELECT_BACKEND.format(driver=driver, address=engine.address)
    monkeypatch.setenv("HOLDFAST_TEST_SELECT_BACKEND", code)
    return engine


@pytest.fixture
def lockdb(server):
    """The backend of a test of the engine itself, in an empty database."""
    return server


@pytest.fixture(autouse=True)
def environment(monkeypatch, server, tmp_path):
    """Point every client at the test's server, and at nothing else."""
    for name in list(os.environ):
        if name.startswith(("HOLDFAST", "AWS")) and "_TEST_" not in name:
            monkeypatch.delenv(name)
    variable = "HOLDFAST_ENGINE" if isinstance(server, Engine) else "HOLDFAST_SERVER"
    for name, value in {
        variable: server.address,
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        # Unlike S3, gofakes3 keeps the old checksum after a put that has none.
        "AWS_RESPONSE_CHECKSUM_VALIDATION": "when_required",
        "no_proxy": "*",
    }.items():
        monkeypatch.setenv(name, value)
    # Otherwise each of the many child processes compiles the package again.
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def name():
    """A lock that no other test uses."""
    return f"größe/{secrets.token_hex(4)} 100%"


@pytest.fixture
def connect(pool):
    """Make clients. By default, no keepalive is due before the test ends."""
    clients = []

    def make(*args, **options):
        clients.append(holdfast.Client(*args, **{"ttl": 3600, **options}))
        return clients[-1]

    yield make
    for client in clients:
        client.close()
        client.close(grace=0)  # frees the grants that the test has left


@pytest.fixture
def client(connect):
    return connect()


@pytest.fixture
def other(connect):
    return connect()


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor(8) as executor:
        yield executor


@pytest.fixture(scope="session")
def tls(tmp_path_factory):
    """The variables for a server that requires client certificates."""
    directory = tmp_path_factory.mktemp("tls")
    for name in ("good", "foreign"):
        cli("cluster", "init", "n1=127.0.0.1", "--dir", directory / name)
    node, user = directory / "good/n1", directory / "good/client"
    flags = [
        *("--cert", node / "server.pem"),
        *("--key", node / "server.key"),
        *("--ca", user / "ca.pem"),
    ]
    with Server(directory, *flags) as running:
        env = {
            "HOLDFAST_SERVER": running.address,
            "HOLDFAST_CA": str(user / "ca.pem"),
            "HOLDFAST_CERT": str(user / "cert.pem"),
            "HOLDFAST_KEY": str(user / "key.pem"),
        }
        until(lambda: cli("lock", "list", env=env, check=False).returncode == 0)
        yield env


@pytest.fixture
def postgres_url():
    """The server of `database`. All workers share it, so no test may reconfigure it."""
    return resource("POSTGRES")


@pytest.fixture
def database(postgres_url):
    """The DSN of a new database with the tables invoice and account."""
    name = f"test_{secrets.token_hex(4)}"
    sql(postgres_url, f"CREATE DATABASE {name}")
    head, _, query = postgres_url.partition("?")
    dsn = f"{head.rpartition('/')[0]}/{name}?{query}"
    with psycopg.connect(dsn) as connection:
        connection.execute(
            """CREATE TABLE invoice (id int PRIMARY KEY, paid bool, note text);
            INSERT INTO invoice VALUES (7, false, '');
            CREATE TABLE account (id int PRIMARY KEY, balance int);
            INSERT INTO account VALUES (7, 100), (9, 100)"""
        )
    return dsn


@pytest.fixture
def url(database, name):
    """The URL of a database whose table invoice is guarded by the test's lock."""
    install = ("gate", "sql", "install", "--dsn", database)
    cli(*install, "--table", "invoice", "--lock", name)
    return page.plain_url(database)


@pytest.fixture
def plain(database):
    """The URL of a database that has the gate, but no guard."""
    with psycopg.connect(database) as connection:
        connection.execute(PostgresGate.install_sql())
    return page.plain_url(database)


@pytest.fixture
def http_gate(tmp_path, server):
    """Start holdfast gate http before an API that records the bodies it gets."""

    class Api(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *args):
            pass

    def start(lock, *flags):
        upstream = f"http://127.0.0.1:{api.server_port}"
        daemon = Daemon(
            tmp_path,
            *("gate", "http", "--upstream", upstream, "--lock", lock),
            *("--marks", "marks", "--control", "c", "--upstream-max-request", "1m"),
            *flags,
        )
        return f"http://{cleanup.enter_context(daemon).address}", bodies

    bodies = []
    with contextlib.ExitStack() as cleanup:
        api = cleanup.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Api))
        threading.Thread(target=api.serve_forever, args=(0.02,)).start()
        cleanup.callback(api.shutdown)
        yield start
