//go:build integration

package commandtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var restoredRows = flag.Int("restored-rows", 1000, "the size of each table that the tests restore")

const (
	replaced     = "has removed or replaced the gate"
	query        = `psql "$DATABASE_URL" -XqAt -v ON_ERROR_STOP=1 `
	cleanRestore = `pg_restore --clean --if-exists --no-owner -d "$DATABASE_URL" "$DUMP"`
	dropGate     = query + `-c 'SET client_min_messages = error; DROP SCHEMA holdfast CASCADE';`
)

// backUp fills the database, and dumps it under the flag, so that the dump has the gate.
func (s *shop) backUp(options string) (dump string) {
	s.t.Helper()
	dump = filepath.Join(s.t.TempDir(), "dump")
	s.setenv("DUMP=" + dump)
	s.fenced(query+fmt.Sprintf(`-c 'INSERT INTO item SELECT generate_series(1, %d); ALTER TABLE item ADD PRIMARY KEY (id);
CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a TABLE item'; pg_dump --no-owner --no-acl %s -f "$DUMP" "$DATABASE_URL"`, *restoredRows, options)).
		expect(0, "keep the schema in your backups")
	return dump
}

const contents = `SELECT concat_ws(' ', (SELECT count(*) FROM item), (SELECT count(*) FROM a), (SELECT count(*) FROM pg_constraint WHERE connamespace = 'public'::regnamespace AND contype <> 'n'))`

func TestRestores(t *testing.T) {
	type restore struct{ name, dump, script string }
	const load = `psql "$DATABASE_URL" -Xq -f "$DUMP"`
	restores := []restore{{"plain", "", load}, {"plain-clean", "--clean --if-exists", load + " -v ON_ERROR_STOP=1"}, {"custom-clean-1", "-Fc", cleanRestore + " -1"}}
	for name, format := range map[string]string{"custom": "-Fc", "directory": "-Fd"} {
		const keep = `pg_restore --no-owner -d "$DATABASE_URL" "$DUMP"`
		restores = append(restores, restore{name, format, keep}, restore{name + "-j", format, keep + " -j2"},
			restore{name + "-clean", format, cleanRestore + " -e"}, restore{name + "-clean-j", format, cleanRestore + " -e -j2"})
	}
	for _, r := range restores {
		for _, place := range []string{"same", "empty"} {
			for _, engine := range []string{"server", "database"} {
				t.Run(r.name+"-"+place+"-"+engine, func(t *testing.T) {
					t.Parallel()
					target := func() *shop {
						s := newShop(t)
						if engine == "database" {
							s.withoutServer()
						}
						dump := s.backUp(r.dump)
						if place == "same" {
							s.exec("TRUNCATE item, a")
							return s
						}
						empty := newShop(t)
						empty.exec("DROP TABLE item")
						empty.setenv("DUMP=" + dump)
						if engine == "database" {
							empty.withoutServer()
						}
						return empty
					}
					direct, fenced := target(), target()
					code := direct.sh(r.script).wait()
					c := fenced.fenced(r.script)
					// Without --clean, the dump's gate conflicts with the one that run has installed.
					if strings.Contains(r.name, "clean") {
						c.expect(code, replaced)
					} else if got := c.wait(); got > 1 {
						t.Errorf("exit code %d:\n%s", got, c.Output())
					}
					fenced.want(contents, direct.query(contents))
					fenced.fenced(psql+joined, "--no-wait").expect(0, "joined")
				})
			}
		}
	}
}

func TestProgramAfterARestoreIsFenced(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"server", "database"} {
		s := newShop(t)
		if engine == "database" {
			s.withoutServer()
		}
		s.backUp("-Fc")
		output := s.fenced(cleanRestore+";"+query+joined+";"+psql+joined).expect(0, "joined\njoined")
		if strings.Count(output, replaced) != 1 {
			t.Errorf("want one warning:\n%s", output)
		}
	}
}

func TestRestoreLowersNoMark(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.backUp("-Fc")
	const mark = "SELECT token FROM holdfast.holdfast_gate_mark AS m JOIN holdfast.holdfast_gate AS g ON (g.lock, g.active) = (m.lock, m.domain) WHERE g.lock = current_database()"
	token := regexp.MustCompile(`(?m)^\d+@\S+$`)
	restore := func() {
		t.Helper()
		s.want(mark, token.FindString(s.fenced(`echo "$HOLDFAST_TOKEN";`+cleanRestore).expect(0)))
	}
	restore()

	// The dump of a database that another lock service has fenced.
	other := newShop(t)
	other.withoutServer()
	other.sh(`holdfast run ` + s.name + ` --fence DATABASE_URL -- true`).expect(0)
	s.setenv("DUMP=" + filepath.Join(t.TempDir(), "dump"))
	s.sh(`pg_dump -Fc --no-acl -f "$DUMP" '` + other.url("postgres") + `'; ` + query + `-c 'DROP TABLE a'`).expect(0)
	restore()
}

// Without a gate, only the lease decides whom the relay serves.
func TestLostHolderIsNotServedWithoutAGate(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	c := s.fenced(`trap 'touch "$SCRATCH/lost"' TERM;`+dropGate+query+`-c 'INSERT INTO item VALUES (1)'; echo "token $HOLDFAST_TOKEN_NUMBER"; set +e;`+awaitFile("lost")+
		query+`-c 'INSERT INTO item VALUES (3)'`, "--ttl", "30s", "--grace", "15s")
	number, err := c.AwaitOutput(regexp.MustCompile(`token \d+`))
	check(t, err)
	s.start(binary, "lock", "revoke", s.name, "--now", "--token", strings.Fields(number)[1]).expect(0)
	c.expect(79, replaced, "refused a connection")
	s.want("SELECT string_agg(id::text, ' ') FROM item", "1")
}

func TestDroppedEngineLeavesNothingToRelease(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.fenced(dropGate).lacks(0, "release")
	s.fenced(psql+joined, "--no-wait").expect(0, "joined")
}

func TestWaiterThatSawARestoreFindsTheGateWhole(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.backUp("-Fc")
	const section = `pg_restore --no-owner -n holdfast -d "$DATABASE_URL" "$DUMP" --section=`
	first := s.fenced(dropGate + query + "-c 'CREATE SCHEMA holdfast';" + section + "pre-data;" + section + "data; echo half;" + awaitFile("go") + section + "post-data")
	first.awaitText("half")
	second := s.fenced(psql + joined)
	second.awaitText("waiting")
	s.signal("go")
	first.expect(0)
	second.lacks(0, "damaged")
}

func TestSuccessorSaysThatItFoundNoGate(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	first := s.fenced(`echo started;` + awaitFile("drop") + dropGate + `echo "token $HOLDFAST_TOKEN_NUMBER"; exec sleep 3600`)
	first.awaitText("started")
	waiting := s.fenced(psql + joined)
	waiting.awaitText("waiting")
	s.signal("drop")
	number, err := first.AwaitOutput(regexp.MustCompile(`token \d+`))
	check(t, err)
	first.Kill()
	s.start(binary, "lock", "revoke", s.name, "--now", "--token", strings.Fields(number)[1]).expect(0)
	waiting.expect(0, "sessions of an earlier holder may not have been ended", "joined")

	s.sh(dropGate).expect(0)
	s.fenced(psql+joined).expect(0, "it fences the sessions that begin from now on", "joined")
}

// The restore ends the holder's grant. The control, an advisory lock, would survive it.
func TestRestoreOfTheEngineKeepsTheLockExclusive(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.fenced("true").expect(0)
	s.setenv("DUMP=" + filepath.Join(t.TempDir(), "dump"))
	s.sh(`pg_dump -Fc -f "$DUMP" "$DATABASE_URL"`).expect(0)
	first := s.fenced(cleanRestore+"; echo restored;"+awaitFile("go")+"sleep 4;"+psql+`-c 'INSERT INTO item VALUES (1)'`, "--ttl", "4s", "--grace", "200ms")
	first.awaitText("restored")
	second := s.fenced(psql + `-c "SELECT count(*) || ' rows' FROM item"`)
	second.awaitText("has replaced the lock's tables")
	s.signal("go")
	first.expect(0)
	second.expect(0, "1 rows")

	// A grant that is lost in another way still ends the command.
	c := s.fenced(query+`-c 'DELETE FROM holdfast.holdfast_session'; exec sleep 3600`, "--ttl", "10s")
	c.expect(79)
}

// Only the claim's own session can show that a restore has ended the grant. Without that session,
// nothing keeps the next holder out.
func TestBrokenClaimDoesNotExtendTheLease(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	const endClaim = `SELECT count(pg_terminate_backend(pid)) || ' claim' FROM pg_locks JOIN pg_stat_activity USING (pid)
WHERE datname = current_database() AND locktype = 'advisory' AND mode = 'ShareLock' AND objid = 'holdfast.holdfast_request'::regclass`
	s.fenced(query+`-c "`+endClaim+`" -c 'DELETE FROM holdfast.holdfast_session'; exec sleep 3600`, "--ttl", "10s").expect(79, "1 claim")
}

// A restore drops and creates the objects one by one, and may be killed between any two.
func TestEveryHalfRestoredStateIsRepaired(t *testing.T) {
	t.Parallel()
	source := newShop(t)
	source.withoutServer()
	source.fenced("true").expect(0)
	file := filepath.Join(t.TempDir(), "dump")
	source.sh(`pg_dump --clean --if-exists --no-owner -n holdfast -f ` + file + ` "$DATABASE_URL"`).expect(0)
	text, err := os.ReadFile(file)
	check(t, err)
	// A parallel restore loads the tables in any order. This is the state with only the domain missing.
	source.exec("TRUNCATE holdfast.holdfast_epoch; DROP INDEX holdfast.holdfast_epoch_restored")
	source.fenced(psql+joined).expect(0, "joined")

	steps := regexp.MustCompile(`(?m)^(DROP |ALTER TABLE IF EXISTS |-- (Data for )?Name: )`).FindAllIndex(text, -1)
	if len(steps) < 100 {
		t.Fatalf("found only %d steps", len(steps))
	}
	const groups = 16
	for group := range groups {
		t.Run(fmt.Sprint("group", group), func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.withoutServer()
			part := filepath.Join(t.TempDir(), "part")
			for i := group; i < len(steps); i += groups {
				check(t, os.WriteFile(part, text[:steps[i][0]], 0o600))
				s.exec("DROP SCHEMA IF EXISTS holdfast CASCADE")
				s.sh(query + "-o /dev/null -f " + file + ";" + query + "-o /dev/null -f " + part).expect(0)
				if i%2 == 0 {
					s.install()
				}
				const script = psql + joined + ` -c "BEGIN; SELECT holdfast.holdfast_carry('$HOLDFAST_TOKEN'); COMMIT"`
				c := s.start(binary, "run", source.name, "--ttl", "5m", "--fence", "DATABASE_URL", "--", "sh", "-ec", script)
				if c.wait() != 0 {
					t.Fatalf("before %.80q:\n%s", text[steps[i][0]:], c.Output())
				}
			}
		})
	}
}

// A repair would create the keys that the restore is about to create.
func TestNothingIsRepairedDuringADirectRestore(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.withoutServer()
	s.fenced("true").expect(0)
	s.exec("ALTER TABLE holdfast.holdfast_gate DROP CONSTRAINT holdfast_gate_pkey; DROP INDEX holdfast.holdfast_request_queue")
	release := s.hold("SET application_name = psql") // of another role
	t.Log(s.fenced("true", "--no-wait").expect(75, "may be restoring them"))
	waiter := s.fenced(psql + joined)
	waiter.awaitText("may be restoring them")
	s.setenv("HOLDFAST_ENGINE=", "HOLDFAST_SERVER="+servers)
	t.Log(s.fenced("true", "--no-wait").expect(75, "may be restoring the damaged gate"))
	s.want("SELECT num_nulls(to_regclass('holdfast.holdfast_gate_pkey'), to_regclass('holdfast.holdfast_request_queue'))", "2")
	release()
	waiter.expect(0, "repaired it", "joined")
}
