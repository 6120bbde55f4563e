//go:build integration

package commandtest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

const djangoMigrate = `exec "$PYTHON" -m django migrate --settings shop.settings`

// Each program runs directly and under --fence, and must print and store the same.
func TestProgramsBehaveAsDirectly(t *testing.T) {
	type program struct{ name, variable, scheme, script, rows string }
	programs := []program{
		{name: "psql", script: `psql "$DATABASE_URL" -X -f session.sql`, rows: "100002"},
		{name: "pg_restore", variable: "PGHOST", rows: "50000", script: `
psql -Xq -c 'INSERT INTO item SELECT generate_series(1, 50000); CREATE TABLE a AS TABLE item; CREATE TABLE b AS TABLE item; CREATE INDEX ON a (id)'
pg_dump -j 2 -Fd -t item -t a -t b -f "$SCRATCH/dump"
psql -Xq -c 'DROP TABLE item, a, b'
pg_restore -j 3 -d "$PGDATABASE" "$SCRATCH/dump"
psql -X -c 'SELECT sum(id) FROM a JOIN b USING (id)' -c '\d a'`},
		{name: "Django", variable: "PGHOST", script: djangoMigrate, rows: "1"},
		{name: "Alembic", scheme: "postgresql+psycopg", script: `"$PYTHON" -m alembic upgrade head; "$PYTHON" -m alembic current`, rows: "1"},
		{name: "asyncpg", scheme: "postgresql", script: `"$PYTHON" pool.py`, rows: "1000"},
		{name: "Knex", script: `NODE_PATH=../../../../clients/ormtest/node/node_modules node knex.cjs`, rows: "1"},
		{name: "JDBC", scheme: "jdbc:postgresql", rows: "100",
			script: `java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp ../../../../clients/java/ormtest/target/runner/postgresql*.jar Batch.java`},
	}
	if *migrate != "" {
		programs = append(programs, program{name: "golang-migrate", rows: "1", script: `
"$MIGRATE" -path sql -database "$DATABASE_URL" up 2>/dev/null
"$MIGRATE" -path sql -database "$DATABASE_URL" version`})
	}
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			direct, fenced := newShop(t), newShop(t)
			for _, s := range []*shop{direct, fenced} {
				s.setenv("DATABASE_URL="+s.url(cmp.Or(p.scheme, "postgres")), "MIGRATE="+*migrate)
				if p.variable == "PGHOST" {
					s.useLibpqVariables()
				}
			}
			fenced.install()
			want := direct.sh(p.script).expect(0)
			if got := fenced.run(p.script, "--fence", cmp.Or(p.variable, "DATABASE_URL")).expect(0); got != want {
				t.Errorf("fenced:\n%s\ndirectly:\n%s", got, want)
			}
			direct.want("SELECT count(*) FROM item", p.rows)
			fenced.want("SELECT count(*) FROM item", p.rows)
		})
	}
}

// joined prints "joined" if its own session has joined a token.
const joined = `-c "SELECT DISTINCT 'joined' FROM holdfast.holdfast_join_session WHERE pid = pg_backend_pid()"`

func TestWaysToLogIn(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.fenced(`psql "$DATABASE_URL&sslmode=require" `+joined).expect(0, "joined")
	s.fenced(`psql "$DATABASE_URL&sslmode=verify-full&sslrootcert=`+caFile+`"`).expect(2, "if the command verifies certificates")
	s.fenced(`psql "$DATABASE_URL&password=`+encodedPassword+`" `+joined).expect(0, "joined")
	s.fenced(`psql "$DATABASE_URL&password=wrong"`).expect(2, "password authentication failed")
	s.fenced(`psql "$DATABASE_URL&dbname=template0"`).expect(2, `only database "`+s.name+`" is fenced`)
	s.fenced(`PGOPTIONS='-c work_mem=77kB -c default_transaction_read_only=on' `+psql+`-c 'SHOW work_mem'`).expect(0, "77kB")
	s.fenced(`env`).expect(0) // which has no password

	services := filepath.Join(t.TempDir(), "services")
	check(t, os.WriteFile(services, fmt.Appendf(nil, "[shop]\nhost=localhost\nport=%d\nuser=%s\npassword=%s\nsslmode=verify-full\nsslrootcert=%s\noptions=-cwork_mem=88kB\n",
		postgres.Port(), s.name, password, caFile), 0o600))
	s.setenv("PGSERVICEFILE="+services, "PGSERVICE=shop")
	s.run(`psql -c 'SHOW work_mem' `+joined, "--fence", "PGHOST").expect(0, "88kB", "joined")

	s.useLibpqVariables()
	s.setenv("DATABASE_URL=dbname=" + s.name)
	s.fenced(psql+joined).expect(0, "joined")
}

func TestCancel(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	c := s.fenced(psql + `-c 'SELECT pg_sleep(3600)'`)
	s.awaitSession("wait_event = 'PgSleep'")
	check(t, c.Signal(syscall.SIGINT))
	c.expect(1, "canceling statement due to user request")
}

func TestSeveralDatabasesAndLocks(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv("SECOND_URL=" + newShop(t).url("postgres"))
	s.fenced(`psql "$SECOND_URL" -XAt `+joined+";"+psql+joined, "--fence", "SECOND_URL").expect(0, "joined\njoined")
	s.setenv("INNER=" + psql + `-c "SELECT count(*) || ' locks' FROM holdfast.holdfast_join_session WHERE pid = pg_backend_pid()"`)
	s.fenced(`holdfast run "$NAME/inner" --fence DATABASE_URL -- sh -c "$INNER"`).expect(0, "2 locks")
}

func TestLockModes(t *testing.T) {
	t.Parallel()
	for mode, option := range map[string]string{"--shared": "--shared", "--limit=2": "--slots=2"} {
		s := newShop(t)
		s.sh(`holdfast gate sql install --dsn "$DATABASE_URL" --lock "$NAME" ` + option).expect(0)
		release := s.hold("LOCK item")
		first := s.fenced(psql+`-c 'TABLE item'`, mode)
		s.awaitSession("wait_event = 'relation'")
		s.fenced(psql+joined, mode).expect(0, "joined")
		release()
		first.expect(0)
	}
}

func TestWithoutAServer(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	for range 2 {
		s.fenced(psql+joined).expect(0, "joined")
	}
}

func TestElectFencesEachTerm(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const script = psql + `-c 'INSERT INTO item SELECT number % 1000000 FROM holdfast.holdfast_join_session WHERE pid = pg_backend_pid()' -c 'SELECT 1 / (count(*) - 1) FROM item'`
	s.start(binary, "elect", s.name, "--ttl", "5m", "--fence", "DATABASE_URL", "--rest", "1ms", "--stop-on-success", "--", "sh", "-c", script).expect(0)
	s.want("SELECT count(DISTINCT id) FROM item", "2")
}
