"""The PostgreSQL gate on the SQL that each release has installed."""

import psycopg
import pytest
import releases
from postgres import sql
from test_maintenance import new_engine

import holdfast
from holdfast.gates import PostgresGate

INSTALLERS = releases.recorded("installer.sql")
REFUSED, ACCEPTED = INSTALLERS[:4], INSTALLERS[4:]  # the fifth release is 0.5.0
(WITH_UNARMED_TEMPLATES,) = (i for i in INSTALLERS if i.parent.name == "974a51a5")
LOCK = "placeholder-lock"  # guards the table guarded
WRITE = "INSERT INTO guarded VALUES (1)"
FUNCTIONS = """SELECT xmin::text FROM pg_proc
    WHERE pronamespace = 'holdfast'::regnamespace ORDER BY oid"""


def install(database, installer):
    sql(database, "CREATE TABLE guarded (id int)")
    sql(database, installer.read_text())
    return sql(database, FUNCTIONS)


def write_in_each_way(gate, database, client):
    with client.lock(LOCK, arm=[gate]) as grant, gate.transaction(grant) as cursor:
        cursor.execute(WRITE)
    with psycopg.connect(database) as connection, gate.unguarded(connection):
        connection.execute(WRITE)
    assert sql(database, "SELECT count(*) FROM guarded") == [2]


@pytest.mark.parametrize("installer", ACCEPTED, ids=releases.name_of)
def test_a_gate_works_as_it_is(database, client, installer):
    functions = install(database, installer)
    write_in_each_way(PostgresGate(new_engine(database)), database, client)
    assert sql(database, FUNCTIONS) == functions


@pytest.mark.parametrize("installer", REFUSED, ids=releases.name_of)
def test_a_gate_is_refused_until_it_is_installed_again(database, client, installer):
    def refused():
        return pytest.raises(holdfast.Invalid, match="holdfast gate sql install")

    functions = install(database, installer)
    engine = new_engine(database)
    gate = PostgresGate(engine)
    with refused():
        client.acquire(LOCK, arm=[gate])
    with client.lock(LOCK) as grant:
        with engine.connect() as connection, connection.begin():
            with gate.in_test(connection), refused():
                gate.arm(grant)
        for block in (
            lambda connection: gate.transaction(grant),
            lambda connection: gate.fenced(connection, grant),
            lambda connection: gate.job(connection, grant),
            lambda connection: gate.unguarded(connection),
        ):
            with psycopg.connect(database) as connection, refused(), block(connection):
                pytest.fail("the block has started")
    assert sql(database, FUNCTIONS) == functions
    assert sql(database, "TABLE holdfast.holdfast_gate_mark") == []

    sql(database, PostgresGate.install_sql())
    write_in_each_way(gate, database, client)


def test_a_template_needs_a_current_gate_and_arming(database, client):
    """Its commit raised the mark, so an unarmed holder could overwrite a late write."""

    def pay(grant):
        with gate.transaction(grant) as cursor:
            cursor.execute("UPDATE account SET balance = balance + 1 WHERE id = 7")

    def kind_of_refusal(token):
        with pytest.raises(holdfast.Refused) as caught:
            pay(token)
        return caught.value.kind

    install(database, WITH_UNARMED_TEMPLATES)
    guard = "SELECT holdfast.holdfast_guard_rows('account', NULL, 'account/%s', 'id')"
    with psycopg.connect(database) as connection:
        connection.execute(guard)
    gate = PostgresGate(new_engine(database))
    with client.lock("plain", arm=[gate]) as grant, gate.transaction(grant):
        pass
    with client.lock("account/7") as grant:
        for use in (gate.arm, pay):
            with pytest.raises(holdfast.Invalid, match="gate sql install"):
                use(grant)

    sql(database, PostgresGate.install_sql())
    with client.lock("account/7", arm=[gate]) as older:
        pay(older)
    with client.lock("account/7") as grant:
        assert kind_of_refusal(grant) == "unarmed"
        assert kind_of_refusal(older.token) == "stale"
        assert kind_of_refusal(grant) == "unarmed"
        gate.arm(grant)
        pay(grant)
    assert sql(database, "SELECT balance FROM account WHERE id = 7") == [102]
