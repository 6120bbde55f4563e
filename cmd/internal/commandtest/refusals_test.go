//go:build integration

package commandtest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
)

func TestMistakesAreFoundBeforeTheLock(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	refused := func(url string, code int, text string, flags ...string) {
		t.Helper()
		s.setenv("DATABASE_URL=" + url)
		t.Log(s.fenced("exit 9", flags...).expect(code, text, "nothing was acquired"))
	}
	url := s.url("postgres")
	refused("", 64, "not set")
	refused("sqlserver://app:hunter2@localhost/shop", 64, "not a PostgreSQL or MySQL address")
	refused(url, 64, "not its value", "--fence", url)
	refused(url, 64, "no fencing tokens", "--engine", fmt.Sprint("redis://127.0.0.1:", postgres.Port()))
	refused(url+"&password=hunter22", 1, "password authentication failed")
	refused(strings.Replace(url, "localhost", "127.0.0.1", 1), 1, "certificate")

	pooled, _, _ := strings.Cut(postgres.Pooler(t, "session")(s.name), "&default_query_exec_mode")
	refused(pooled, 1, "--trust-proxy")
	refused("postgres://app@"+postgres.TransactionPooler(t, s.name)+"/"+s.name, 1, "pooler")

	s.exec("REVOKE CREATE ON DATABASE " + s.name + " FROM " + s.name)
	refused(url, 1, "holdfast gate sql install")
	s.start(binary, "gate", "sql", "install", "--dsn", postgres.DSN(s.name)).expect(0)
	refused(url, 1, "grant this role")
	s.exec("GRANT USAGE ON SCHEMA holdfast TO PUBLIC; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO PUBLIC")
	s.fenced(psql+joined).expect(0, "joined")
	s.exec("REVOKE ALL ON holdfast.holdfast_join_lock FROM PUBLIC")
	t.Log(s.fenced("exit 9").expect(1, "permission denied"))
	s.exec("REVOKE EXECUTE ON ALL PROCEDURES IN SCHEMA holdfast FROM PUBLIC")
	refused(url, 1, "grant this role")

	s.setenv("DATABASE_URL=" + pooled)
	s.fenced(psql+joined, "--trust-proxy").expect(0, "joined")
}

// A program that requires TLS must not be told that a plain connection has it.
func TestDatabaseWithoutTLS(t *testing.T) {
	t.Parallel()
	plain, err := pgtest.Start()
	check(t, err)
	t.Cleanup(func() { check(t, plain.Stop()) })
	s := newShop(t)
	s.setenv("DATABASE_URL=" + plain.TCP("postgres"))
	s.fenced(psql+joined).expect(0, "joined")
	s.fenced("PGSSLMODE=require "+psql+joined).expect(2, "does not support SSL")
}

// Over its socket the database asks for no password, so only the relay can refuse.
func TestOtherUsersAreRefused(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv("DATABASE_URL=" + postgres.DSN(s.name))
	url, err := s.fenced(`echo "$DATABASE_URL"; exec sleep 3600`).AwaitOutput(regexp.MustCompile(`postgres://\S+`))
	check(t, err)
	s.start("psql", url, "-c", "SELECT").expect(0)
	s.start("psql", url+"?password=wrong", "-c", "SELECT").expect(2, "FATAL")
	if os.Getuid() == 0 { // nobody else can start a process as another user
		account, err := proc.AccountOf("nobody")
		check(t, err)
		other := command{t, &proc.Program{Args: []string{"psql", url + "?sslmode=disable", "-Xc", "SELECT"}, Dir: "/", Account: account}}
		check(t, other.Start())
		other.expect(2, "only from the operating system user")
	}
}
