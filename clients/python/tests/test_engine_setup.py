"""The PostgreSQL engine's addresses, installation and errors."""

import socket
import traceback
from pathlib import Path

import psycopg
import pytest
from engine import VARIANTS
from postgres import PASSWORD, Postgres, sql
from support import PATIENCE, cli, finish, in_full_tier, start_python

import holdfast
from holdfast._config import postgres as addresses
from holdfast.gates import PostgresGate

UNUSED = f"postgres://app:{PASSWORD}@127.0.0.1:1/shop"
LOGIN = "user=app&password=SECRET"
URL = "app:SECRET@localhost:PORT/postgres"
both_drivers = pytest.mark.parametrize("backend", ["psycopg", "psycopg2"])


def assert_no_password(error):
    while error:
        assert PASSWORD not in "".join(traceback.format_exception(error)) + repr(error)
        error = error.__context__


@pytest.fixture(scope="module")
def secure():
    """A server with TLS, whose role app has a password that needs quoting."""
    with Postgres() as running:
        running.run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"),
            *("-subj", "/CN=localhost", "-keyout", "data/server.key"),
            *("-out", "data/server.crt"),
        )
        running.configure("ssl", "on")
        sql(running.url(), "CREATE ROLE app LOGIN SUPERUSER PASSWORD 'hunter2 /@'''")
        yield running


def fill_in(form, server):
    form = form.replace("SECRET", "hunter2%20%2F%40'").replace("PORT", str(server.port))
    form = form.replace("CA", "DIR/data/server.crt")
    return form.replace("DIR", str(server.directory))


@pytest.mark.full
@both_drivers
@pytest.mark.parametrize(
    "form",
    [
        f"postgres://{URL}\n",
        f'"postgresql+psycopg://{URL}"',
        f"postgres://{URL}?sslmode=verify-full&sslrootcert=CA&channel_binding=require",
        f"postgres://{URL}?keepalives=1&keepalives_idle=30&tcp_user_timeout=60000",
        f"postgres://{URL}?connect_timeout=30&application_name=a&ssl=true",
        f"postgres://{URL}?options=-c%20search_path%3Dshop&role=postgres&app.tenant=1",
        f"postgres:///postgres?host=localhost&port=PORT&{LOGIN}",
        "postgres://app:SECRET@[::1]:1,127.0.0.1:PORT/postgres",
        "postgres://app@/postgres?host=DIR&port=PORT",
        f"postgresql://{URL}?schema=public&connection_limit=5&pgbouncer=false",
        f"postgresql://{URL}?sslmode=require&sslcert=CA&sslaccept=strict",
        f"postgres://{URL}?sslmode=no-verify&uselibpqcompat=true",
        f"postgresql+asyncpg://{URL}?ssl=no-verify&prepared_statement_cache_size=0",
        f"postgis://{URL}?conn_max_age=60&pool=5&encoding=utf8&holdfast_schema=gates",
        f"pgx5://{URL}?x-migrations-table=m&default_query_exec_mode=exec",
        f"jdbc:postgresql://localhost:PORT/postgres?{LOGIN}&ssl=true&sslrootcert=CA",
        f"r2dbc:postgresql://{URL}",
        r"host=localhost port=PORT dbname=postgres user=app password='hunter2 /@\''",
    ],
)
def test_the_addresses_of_the_command_line(secure, connect, form):
    with connect(engine=fill_in(form, secure)).lock("a") as grant:
        assert connect(engine=secure.url()).inspect("a").holder.token == grant.token


@pytest.mark.full
@both_drivers
@pytest.mark.parametrize("query", ["sslmode=verify-full", "sslaccept=strict"])
def test_an_untrusted_server_is_refused(secure, connect, monkeypatch, query):
    address = fill_in(f"postgres://{URL}?{query}", secure)
    with pytest.raises(holdfast.Unavailable, match="certificate"):
        connect(engine=address).acquire("a")
    monkeypatch.setenv("SSL_CERT_FILE", fill_in("CA", secure))
    connect(engine=address).acquire("a").release()


def test_only_libpq_parameters_reach_libpq(monkeypatch):
    monkeypatch.setenv("PGUSER", "ann")
    address = addresses.parse(
        "jdbc:postgresql://a,[::1]:7/shop?password=x+y&currentSchema=s&pool=1&role=r"
    )
    keywords = {"host": "a,::1", "port": ",7", "dbname": "shop", "password": "x y"}
    keywords["user"] = "ann"
    assert address == addresses.PostgresAddress(keywords, {"role": "r"}, "s")


@pytest.mark.parametrize(
    "arguments, message",
    [
        ({"servers": UNUSED}, "engine="),
        ({"servers": [f"host=db password={PASSWORD}"]}, "engine="),
        ({"engine": UNUSED, "servers": "127.0.0.1:1"}, "excludes"),
        ({"engine": ""}, "empty"),
        ({"engine": UNUSED.encode()}, "bytes"),
        ({"engine": f"redis://:{PASSWORD}@db"}, "not a PostgreSQL"),
        ({"engine": f"Host=db;Password={PASSWORD}"}, "not a PostgreSQL"),
        ({"engine": f"user= password={PASSWORD}"}, "malformed"),
        ({"engine": f"postgres://app:1/{PASSWORD}@db/shop"}, "malformed"),
        ({"engine": f"postgres://app:{PASSWORD}%@db/shop"}, "malformed"),
        ({"engine": f"postgres://app:{PASSWORD}%ff@db/shop"}, "malformed"),
        ({"engine": f"postgres://app:{PASSWORD}"}, "malformed"),
        ({"engine": UNUSED + "?sslmode=yes"}, "sslmode"),
        ({"engine": UNUSED + "?sslidentity=a"}, "sslidentity"),
    ],
)
def test_bad_arguments(arguments, message):
    with pytest.raises(holdfast.Invalid, match=message) as caught:
        holdfast.Client(**arguments)
    assert_no_password(caught.value)


def test_other_options_name_the_server():
    client = holdfast.Client(engine=UNUSED)
    assert repr(client) == "<holdfast.Client of PostgreSQL at 127.0.0.1:1/shop>"
    for option, call in {
        "value": lambda: client.lead("a", print, value="me"),
        "lock_delay": lambda: client.lock("a", lock_delay=1),
        "once_per": lambda: client.lock("a", once_per=60),
    }.items():
        with pytest.raises(holdfast.Invalid, match=f"{option}.* a Holdfast server"):
            call()


def test_too_many_permits_are_refused_before_any_connection():
    client = holdfast.Client(engine=UNUSED)
    with pytest.raises(holdfast.Invalid, match="limit 1001 is too high.* 1000 permits"):
        client.acquire("a", limit=1001)
    with pytest.raises(holdfast.Invalid, match="limit 1001 is too high"):
        client.lock_all(["a", holdfast.Want("b", limit=1001)])


def test_a_missing_driver_is_named():
    code = f"""
    import sys
    sys.modules.update(psycopg=None, psycopg2=None)
    try:
        holdfast.Client(engine={UNUSED!r})
    except holdfast.Invalid as error:
        print(error)
    """
    assert "pip install 'psycopg[binary]'" in finish(start_python(code))[0]


def test_the_variable_forbids_the_default_server(connect, node, name, monkeypatch):
    """Such a client took its locks apart from those of the command."""
    monkeypatch.setattr("holdfast._config.settings._DEFAULT_SERVER", node.address)
    monkeypatch.delenv("HOLDFAST_SERVER")
    without_variable = connect()
    monkeypatch.setenv("HOLDFAST_ENGINE", UNUSED)
    for client in (connect(), connect(engine=None)):
        for call in (client.acquire, client.inspect, lambda n: client.lead(n, id)):
            with pytest.raises(holdfast.Invalid, match="HOLDFAST_ENGINE") as caught:
                call(name)
            assert PASSWORD not in str(caught.value)
    named = connect(node.address)
    monkeypatch.setenv("HOLDFAST_SERVER", node.address)
    for client in (without_variable, named, connect()):
        with client.lock(name, wait=PATIENCE):
            assert not node.is_free(name)


@both_drivers
@pytest.mark.parametrize(
    "password, path, kind, message",
    [
        (PASSWORD + "3", "postgres", holdfast.Denied, "authentication failed"),
        (PASSWORD, "missing", holdfast.Denied, "does not exist"),
        (PASSWORD, "postgres?sslmode=require", holdfast.Unavailable, "SSL"),
        (PASSWORD, "postgres?gssencmode=a", holdfast.Unavailable, "gssencmode"),
    ],
)
def test_a_refused_login_ends_the_wait(cluster, connect, password, path, kind, message):
    client = connect(engine=cluster.url(path, f"app:{password}"))
    for call in (client.inspect, lambda name: client.acquire(name, wait=3600)):
        with pytest.raises(kind, match=message) as caught:
            call("a")
        assert_no_password(caught.value)


@pytest.mark.parametrize("backend", in_full_tier("psycopg", "psycopg2"))
def test_a_silent_host_is_passed_over(lockdb, connect):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        silent = f"127.0.0.1:{listener.getsockname()[1]}"
        with pytest.raises(holdfast.Unavailable, match=f"{silent}.* did not answer"):
            connect(engine=f"postgres://{silent}/shop").acquire("a", wait=0.01)
        connect(engine=lockdb.direct.replace("@", f"@{silent},")).acquire("a").release()


@pytest.mark.parametrize("backend", in_full_tier("psycopg"))
def test_a_wait_that_ends_in_an_outage_names_the_database(lockdb, client):
    client.acquire("a").release()
    lockdb.cluster.crash()
    try:
        with pytest.raises(holdfast.Unavailable, match="wait: PostgreSQL at 127.0.0.1"):
            client.acquire("a", wait=3)
    finally:
        lockdb.cluster.start()


def test_a_denied_system_object_names_its_grant(lockdb, connect):
    """The advice was to run engine install, which grants no such right."""
    right = "SELECT ON pg_stat_activity"
    lockdb.sql(f"GRANT CREATE ON DATABASE {lockdb.database} TO app")
    lockdb.sql(f"REVOKE {right} FROM PUBLIC")
    client = connect(engine=lockdb.entrance.url(lockdb.database, f"app:{PASSWORD}"))
    with pytest.raises(holdfast.Denied, match=f"must grant this role {right}") as e:
        client.acquire("a")
    assert "engine install" not in str(e.value)
    lockdb.sql(f"GRANT {right} TO app")
    client.acquire("a").release()


@both_drivers
def test_missing_rights_are_named(lockdb, connect, other):
    client = connect(engine=lockdb.entrance.url(lockdb.database, f"app:{PASSWORD}"))
    assert client.inspect("a") == holdfast.LockInfo("a")
    with pytest.raises(holdfast.Denied, match="engine install --job-role.*can replace"):
        client.acquire("a")
    other.acquire("a").release()
    with pytest.raises(holdfast.Denied, match="engine install --job-role") as caught:
        client.acquire("a")
    assert_no_password(caught.value)
    lockdb.sql(holdfast.engine_install_sql(job_roles=["app"]))
    client.acquire("a").release()
    assert other.run_once_for("a", "monday", print)
    assert client.run_once_for("a", "tuesday", print)


@pytest.mark.parametrize("backend", [VARIANTS[0], *in_full_tier(*VARIANTS[1:])])
def test_concurrent_first_use_with_strict_defaults(lockdb, connect, pool):
    """Each driver, and PgBouncer too, handles the encoding and quoting in its way."""

    def work(number):
        # Different addresses share no connection, like different processes.
        client = connect(engine=f"{lockdb.address}?application_name={number}")
        return sum(client.run_once_for("\\'ö", key, id, wait=600) for key in "01234")

    for default in (
        "default_transaction_isolation = serializable",
        "standard_conforming_strings = off",
        "client_encoding = LATIN1",
        "search_path = nowhere",
        "statement_timeout = 20",
        "lock_timeout = 1",
    ):
        sql(lockdb.cluster.url(), f"ALTER DATABASE {lockdb.database} SET {default}")
    earlier = lockdb.cluster.log()
    assert sum(pool.map(work, range(6), timeout=PATIENCE)) == 5
    assert "could not serialize" not in lockdb.cluster.log().removeprefix(earlier)


def test_no_table_joins_a_publication_unasked(lockdb, connect):
    lockdb.sql("CREATE PUBLICATION everything FOR ALL TABLES")
    with pytest.raises(holdfast.Invalid, match='publication "everything"'):
        connect().acquire("a")
    assert lockdb.sql("SELECT to_regnamespace('holdfast')") == [None]
    connect(engine=lockdb.address + "?holdfast.publish=on").acquire("a").release()


def test_an_engine_that_is_too_new_is_refused(lockdb, client, other):
    other.acquire("a").release()
    function = "holdfast.holdfast_is_usable"
    (check,) = lockdb.sql("SELECT pg_get_functiondef(%s::regproc)", function)
    lockdb.sql(check.replace("protocol < oldest_protocol", "true"))
    with pytest.raises(holdfast.Invalid, match="this client is too old"):
        client.acquire("a")


@pytest.mark.full
@pytest.mark.parametrize(
    "damage",
    [
        "SCHEMA holdfast CASCADE",
        "TABLE holdfast.holdfast_session CASCADE",
    ],
)
def test_a_repair_waits_for_a_restore(lockdb, client, damage):
    grant = client.acquire("a")
    with psycopg.connect(lockdb.direct, application_name="pg_restore"):
        lockdb.sql(f"DROP {damage}")
        with pytest.raises(holdfast.Unavailable, match="restoring"):
            client.acquire("b")
    assert grant.wait_lost(0)
    grant.release()
    client.acquire("b", wait=PATIENCE).release()


def test_a_job_scope_names_the_grant_for_a_system_object(lockdb, connect):
    """The advice was to grant rights on the gate, which the role already had."""
    lockdb.sql(holdfast.engine_install_sql(job_roles=["app"]))
    address = lockdb.entrance.url(lockdb.database, f"app:{PASSWORD}")
    gate = PostgresGate(lambda: psycopg.connect(address))
    direct = lockdb.cluster.url(lockdb.database, f"app:{PASSWORD}")
    with connect(engine=address).lock("a", arm=[gate]) as grant:
        lockdb.sql("REVOKE SELECT ON pg_database FROM PUBLIC")
        with psycopg.connect(direct) as connection:
            with pytest.raises(holdfast.Invalid, match="role SELECT ON pg_database"):
                gate.job(connection, grant).__enter__()
            lockdb.sql("GRANT SELECT ON pg_database TO app")
            with gate.job(connection, grant):
                connection.execute("SELECT 1")


def test_the_migration_is_the_whole_set_up(lockdb, connect):
    lockdb.sql(holdfast.engine_install_sql(job_roles=["app"]))
    address = lockdb.entrance.url(lockdb.database, f"app:{PASSWORD}")
    gate = PostgresGate(lambda: psycopg.connect(address))

    def work(grant):
        with gate.transaction(grant) as cursor:
            cursor.execute("SELECT 1")

    assert connect(engine=address).run_once_for("a", "monday", work, arm=[gate])


@pytest.mark.parametrize("role", ["app", "it's $install$ @ {{gate}} %s \\ :ö 😀"])
def test_the_migration_is_that_of_the_command(role):
    """Only the command migrates a used engine of 0.15.0."""
    printed = cli("engine", "install", "--print", "--job-role", role, "--read-role=b")
    script = holdfast.engine_install_sql(job_roles=[role], read_roles=iter(["b"]))
    choice = "migrates boolean := "
    assert script == printed.stdout.replace(f"{choice}true", f"{choice}false")


@pytest.mark.parametrize("roles", ["app", None, [""], [1], ["a\0"], ["ö" * 32]])
def test_invalid_roles_are_refused(roles):
    with pytest.raises(holdfast.Invalid, match="job_roles"):
        holdfast.engine_install_sql(job_roles=roles)


def test_a_vendored_copy_finds_its_sql(tmp_path):
    (tmp_path / "vendored").symlink_to(Path(holdfast.__file__).parent)
    code = f"""import sys
sys.modules["holdfast"] = None
sys.path.insert(0, {str(tmp_path)!r})
import vendored
print(vendored.engine_install_sql()[:12])"""
    assert "DO $install$" in finish(start_python(code))[0]
