//go:build integration

package commandtest

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
)

// Each form must work for --fence, --arm, --dsn, --marks and the engine.
func TestAddressForms(t *testing.T) {
	const url, login = "NAME:SECRET@localhost:PORT/NAME", "user=NAME&password=SECRET"
	for name, form := range map[string]string{
		"plain":         "postgres://" + url,
		"libpq":         "postgresql://" + url + "?sslmode=verify-full&sslrootcert=CA&channel_binding=require&connect_timeout=30&application_name=a",
		"keepalives":    "postgres://" + url + "?keepalives=1&keepalives_idle=30&keepalives_interval=5&keepalives_count=3&tcp_user_timeout=60000",
		"query":         "postgres:///NAME?host=localhost&port=PORT&" + login,
		"hosts":         "postgres://NAME:SECRET@localhost:PORT,127.0.0.1:PORT/NAME?target_session_attrs=read-write",
		"socket":        postgres.DSN("NAME") + "&user=NAME",
		"Prisma":        "postgresql://" + url + "?schema=public&connection_limit=5&pool_timeout=10&pgbouncer=false",
		"Prisma-CA":     "postgresql://" + url + "?sslmode=require&sslcert=CA&sslaccept=strict",
		"Node":          "postgres://" + url + "?sslmode=no-verify&uselibpqcompat=true",
		"SQLAlchemy":    "postgresql+psycopg://" + url,
		"asyncpg":       "postgresql+asyncpg://" + url + "?ssl=no-verify&prepared_statement_cache_size=0",
		"Django":        "postgis://" + url + "?conn_max_age=60",
		"Rails":         "postgresql://" + url + "?pool=5&encoding=utf8&prepared_statements=false",
		"migrate":       "pgx5://" + url + "?x-migrations-table=m&search_path=public",
		"Ecto":          "ecto://" + url + "?pool_size=2",
		"JDBC":          "jdbc:postgresql://localhost:PORT/NAME?" + login + "&ssl=true&sslrootcert=CA&currentSchema=public&ApplicationName=a",
		"R2DBC":         "r2dbc:postgresql://" + url,
		"keywords":      `host=localhost port=PORT dbname=NAME user=NAME password='hunter2 /@\'' TimeZone=UTC`,
		"gate-schema":   "postgres://" + url + "?holdfast_schema=gates",
		"trailing-line": "postgres://" + url + "\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.setenv("URL=" + strings.NewReplacer("NAME", s.name, "SECRET", encodedPassword, "PORT", fmt.Sprint(postgres.Port()), "CA", caFile).Replace(form))
			s.sh(`unset HOLDFAST_SERVER; export HOLDFAST_ENGINE="$URL" DIRECT="$URL"
holdfast run x --ttl 5m --fence URL --arm "postgres=$URL" -- sh -c 'holdfast gate show --kind postgres --lock x --dsn "$DIRECT" | grep -F "$HOLDFAST_TOKEN_NUMBER"'`).expect(0)
			s.sh(`HOLDFAST_MARKS="$URL" holdfast gate http --standby --listen 127.0.0.1:0 --control "$SCRATCH/c" \
--upstream http://127.0.0.1:1 --upstream-max-request 1ms --lock x &
until holdfast gate show --kind http --path "$SCRATCH/c" --lock x; do kill -0 $!; sleep 0.1; done; kill $!`).expect(0)
		})
	}
}

// With db=prod, the locks were silently kept in the user's default database.
func TestMistypedDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	const refusal = "names no database"
	s := newShop(t)
	s.setenv("HOLDFAST_SERVER=", "PGPASSWORD="+password, fmt.Sprintf("ADDRESS=host=localhost port=%d user=%s", postgres.Port(), s.name))
	for _, command := range []string{"run x --ttl 5m -- true", "lock list", "elect x --show", "engine install"} {
		output := s.sh(`export HOLDFAST_ENGINE="$ADDRESS db=hunter2"; holdfast `+command).expect(64, refusal)
		if strings.Contains(output, "hunter2") {
			t.Errorf("%s shows a parameter, which may be a secret:\n%s", command, output)
		}
	}
	s.sh(`PGDATABASE=$NAME holdfast run x --ttl 5m --engine "$ADDRESS db=other" -- true`).lacks(0, refusal)
}

// The driver sends an empty password if it finds none, so the server reported a wrong one.
func TestMissingPassword(t *testing.T) {
	t.Parallel()
	const missing = "no password was found in the address, PGPASSWORD or the password file "
	s := newShop(t)
	s.setenv("HOME=/home/ann", fmt.Sprintf("DATABASE_URL=postgres://%[1]s@localhost:%[2]d/%[1]s", s.name, postgres.Port()))
	for _, command := range []string{
		`run x --engine "$DATABASE_URL" -- true`,
		`lock list --engine "$DATABASE_URL"`,
		`elect x --show --engine "$DATABASE_URL"`,
		`engine install --engine "$DATABASE_URL"`,
		`run "$NAME" --fence DATABASE_URL -- true`,
		`run "$NAME" --arm "postgres=$DATABASE_URL" -- true`,
		`gate show --kind postgres --lock x --dsn "$DATABASE_URL"`,
		`gate sql install --dsn "$DATABASE_URL"`,
	} {
		s.sh("holdfast "+command).expect(1, missing+"/home/ann/.pgpass")
		s.sh("PGPASSWORD=wrong holdfast "+command).lacks(1, missing)
	}
	s.sh(`PGPASSFILE=/etc/a holdfast lock list --engine "$DATABASE_URL"`).expect(1, missing+"/etc/a")
	s.sh(`holdfast lock list --engine "$DATABASE_URL?passfile=/etc/b"`).expect(1, missing+"/etc/b")
}

// node connects with node-postgres, which verifies the server for sslmode=require.
const node = `NODE_PATH=../../../../clients/ormtest/node/node_modules node --no-warnings -e '
const client = new (require("pg").Client)(process.env.DATABASE_URL);
client.connect().then(() => client.end()).catch(e => { console.error(e.code); process.exit(3) })'`

func TestCertificates(t *testing.T) {
	t.Parallel()
	const unverified = "the server is not verified"
	s := newShop(t)
	base, _, _ := strings.Cut(s.url("postgres"), "?")
	s.setenv("DATABASE_URL=" + base + "?sslmode=require")
	s.sh(node).expect(3, "UNABLE_TO_VERIFY")
	t.Log(s.fenced(node).expect(0, unverified))

	s.setenv("DATABASE_URL="+base, "PGSSLMODE=no-verify")
	s.sh(node).expect(0)
	s.fenced(node).lacks(0, unverified)

	s.setenv("PGSSLMODE=", "NODE_EXTRA_CA_CERTS="+caFile)
	for _, mode := range []string{"require", "verify-full"} {
		s.setenv("DATABASE_URL=" + base + "?sslmode=" + mode)
		s.sh(node).expect(0)
		s.fenced(node).lacks(0, unverified)
	}

	s.setenv("NODE_EXTRA_CA_CERTS=", "DATABASE_URL="+base+"?sslmode=require&sslaccept=strict&sslcert=ca.pem")
	s.sh(`cd "$SCRATCH"; mkdir prisma; cp `+caFile+` prisma/ca.pem; holdfast run "$NAME" --fence DATABASE_URL -- sh -c '`+query+`-c "SELECT 6 * 7"'`).expect(0, "42")
}

func TestCertificateWithOnlyACommonName(t *testing.T) {
	t.Parallel()
	cluster, err := pgtest.Start()
	check(t, err)
	t.Cleanup(func() { check(t, cluster.Stop()) })
	ca, err := cluster.SecureAs(x509.Certificate{Subject: pkix.Name{CommonName: "localhost"}})
	check(t, err)
	s := newShop(t)
	s.start("psql", cluster.DSN("postgres"), "-Xc", "ALTER ROLE postgres PASSWORD 'p'").expect(0)
	for host, code := range map[string]int{"localhost": 0, "127.0.0.1": 1} {
		s.setenv(fmt.Sprintf("DATABASE_URL=postgres://postgres:p@%s:%d/postgres?sslmode=verify-full&sslrootcert=%s", host, cluster.Port(), ca))
		s.sh(psql + "-c SELECT").expect(2 * code)
		s.fenced(psql + "-c SELECT").expect(code)
	}
}

// Anyone can get a certificate from the system's authorities, and verify-ca accepted one for any host.
func TestVerifyCAWithTheSystemsAuthorities(t *testing.T) {
	t.Parallel()
	const otherHost = "checks the host name too"
	cluster, err := pgtest.Start()
	check(t, err)
	t.Cleanup(func() { check(t, cluster.Stop()) })
	ca, err := cluster.SecureAs(x509.Certificate{DNSNames: []string{"localhost"}})
	check(t, err)
	s := newShop(t)
	s.start("psql", cluster.DSN("postgres"), "-Xc", "ALTER ROLE postgres PASSWORD 'p'").expect(0)
	useAddress := func(host, mode string) {
		s.setenv(fmt.Sprintf("DATABASE_URL=postgres://postgres:p@%s:%d/postgres?sslmode=%s", host, cluster.Port(), mode))
	}

	useAddress("localhost", "verify-ca")
	s.fenced("true").expect(1, "unknown authority")
	s.setenv("SSL_CERT_FILE=" + ca)
	s.fenced("true").lacks(0, otherHost)

	useAddress("127.0.0.1", "verify-ca")
	s.fenced("true").expect(1, otherHost)
	s.sh(`unset HOLDFAST_SERVER; holdfast run x --ttl 5m --engine "$DATABASE_URL" -- true`).expect(69, otherHost)
	useAddress("127.0.0.1", "verify-ca&sslrootcert="+ca)
	s.fenced("true").expect(0)

	useAddress("127.0.0.1", "verify-full")
	s.fenced("true").expect(1, "certificate")
}

func TestPageHasARecipeForSeparateVariables(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/guides/fence-a-command.md")
	check(t, err)
	recipe := regexp.MustCompile(`(?s)PGHOST=\$DB_HOST.*?\./migrate'`).Find(page)
	s := newShop(t)
	s.setenv("DB_HOST=localhost", fmt.Sprint("DB_PORT=", postgres.Port()), "DB_USER="+s.name, "DB_NAME="+s.name, "DB_PASSWORD="+password,
		`PROGRAM=#!/bin/sh
exec env -i PGPASSWORD="$DB_PASSWORD" psql -X -h "$DB_HOST" -p "$DB_PORT" -U "$DB_USER" "$DB_NAME" `+joined)
	s.sh(`cd "$SCRATCH"; echo "$PROGRAM" >migrate; chmod +x migrate`+"\n"+string(recipe)).expect(0, "joined")
}

// Rails and dbmate connect to the database postgres to create their own.
func TestProgramThatCreatesItsDatabase(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.exec("ALTER ROLE " + s.name + " CREATEDB")
	s.db.SetMaxIdleConns(0)
	s.useLibpqVariables()
	s.run(`createdb "$NAME" 2>&1 | grep 'already exists'; psql -X `+joined, "--fence", "PGHOST").lacks(0, "refused")
	s.run(`dropdb "$NAME"; createdb "$NAME"; psql -Xqc 'CREATE TABLE made ()'`, "--fence", "PGHOST").expect(0, replaced)
	s.fenced(psql+joined).lacks(0, "gate")
	s.fenced(`dropdb --maintenance-db "$DATABASE_URL&dbname=postgres" "$NAME"`).expect(0)
	t.Log(s.fenced("exit 9").expect(1, "does not exist", "in a step without --fence"))
	s.sh(`createdb "$NAME"`).expect(0)
}
