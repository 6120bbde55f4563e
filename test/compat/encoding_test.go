//go:build integration

package compat

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
)

const anotherForm = "another form(?s:.*)holdfast gate sql install"

// eachEncoding gives a test databases that misread the UTF-8 of a client that names no encoding.
func eachEncoding(t *testing.T, test func(t *testing.T, dsn string)) {
	for name, setUp := range map[string]string{
		"WIN1252":        `CREATE DATABASE %s TEMPLATE template0 ENCODING 'WIN1252' LOCALE 'C'`,
		"LATIN1":         `CREATE DATABASE %s TEMPLATE template0 ENCODING 'LATIN1' LOCALE 'C'`,
		"LATIN1 clients": `CREATE DATABASE %[1]s TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C'; ALTER DATABASE %[1]s SET client_encoding = 'LATIN1'`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, encodedDatabase(t, setUp))
		})
	}
}

// encodedDatabase creates a database by statements that lack its name, and returns its address.
func encodedDatabase(t *testing.T, setUp string) string {
	db, database := openDB(t, "pgx", pgtest.Shared(t).Database(t)), ""
	check(t, db.QueryRow(`SELECT current_database() || '_encoded'`).Scan(&database))
	for statement := range strings.SplitSeq(fmt.Sprintf(setUp, database), ";") {
		must(db.Exec(statement))(t)
	}
	return pgtest.Shared(t).DSN(database)
}

func lockerOn(t *testing.T, db *sql.DB) *holdfast.FencedLocker {
	options := &pglock.Options{Options: holdfast.Options{TTL: 5 * time.Minute, Label: "日本"}}
	locker := must(pglock.New(t.Context(), db, options))(t)
	t.Cleanup(func() { _ = locker.Close(context.Background()) })
	return locker
}

// Go named no encoding, so its büro was another lock than Python's.
func TestNameIsOneLockInEveryEncoding(t *testing.T) {
	eachEncoding(t, func(t *testing.T, dsn string) {
		current, db := testbin.Holdfast(t), openDB(t, "pgx", dsn)
		locker := lockerOn(t, db)
		must(locker.TryAcquire(t.Context(), "Ábüro", holdfast.UntilClose()))(t)
		expectOnEngine(t, current, dsn, "run Ábüro --no-wait -- true", 75, "")
		expectOnEngine(t, current, dsn, "lock list", 0, "Ábüro")
		const script = `import holdfast, sys
try:
    holdfast.Client(engine=sys.argv[1]).acquire("Ábüro", wait=0)
except holdfast.Busy:
    print("busy")`
		wantText(t, string(runPython(t, "-c", script, dsn)), "busy\n")

		var clientEncoding, serverEncoding string
		check(t, db.QueryRow(`SELECT pg_client_encoding(), getdatabaseencoding()`).Scan(&clientEncoding, &serverEncoding))
		if clientEncoding == "UTF8" {
			t.Error("the engine has changed the encoding of the application's pool")
		}
		_, err := locker.TryAcquire(t.Context(), "日本")
		if serverEncoding == "UTF8" {
			check(t, err)
		} else if !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), serverEncoding) {
			t.Errorf("got %v, want a refusal that names the encoding", err)
		}
	})
}

// With only the right form, a finished job would run again.
func TestInstallRenamesWrongForms(t *testing.T) {
	t.Run("in the address", func(t *testing.T) {
		current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)+"&client_encoding=LATIN1"
		newMisreader(t, dsn).withEngine(dsn).succeed("billing", "März")
		installEngine(t, current, dsn)
		expectOnEngine(t, current, dsn, "run billing --once-for März -- true", 75, "succeeded")
	})
	t.Run("in a role's setting", func(t *testing.T) {
		current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)
		must(openDB(t, "pgx", dsn).Exec(`DO $$ BEGIN
			EXECUTE format('CREATE ROLE %1$s_app SUPERUSER; ALTER ROLE %1$s_app IN DATABASE %1$s SET client_encoding = LATIN1', current_database());
		END $$`))(t)
		newMisreader(t, dsn+"&client_encoding=LATIN1").withEngine(dsn).succeed("büro", "März")
		installEngine(t, current, dsn)
		installEngine(t, current, dsn)
		expectOnEngine(t, current, dsn, "run büro --once-for März -- true", 75, "succeeded")
	})
	eachEncoding(t, func(t *testing.T, dsn string) {
		current, old := testbin.Holdfast(t), newMisreader(t, dsn).withEngine(dsn)
		old.succeed("Ábüro", "März")
		old.declareDaily("Ábüro")
		old.succeed("billing", "März")
		old.succeed("あ", "k")
		must(newMisreader(t, dsn+"&client_encoding=UTF8").start("billing", "März"))(t)(true)

		end := must(old.start("Ábüro", "held"))(t)
		expectOnEngine(t, current, dsn, "engine install", 75, `holds lock`)
		end(false)

		installEngine(t, current, dsn)
		expectOnEngine(t, current, dsn, "run Ábüro --once-for März -- true", 75, "succeeded")
		expectOnEngine(t, current, dsn, "run billing --once-for März --retry-failed -- true", 75, "succeeded")
		expectOnEngine(t, current, dsn, "run Ábüro --once-for April -- true", 0, "")
		expectOnEngine(t, current, dsn, "job list -o json", 0, "Ábüro(?s:.*)86400")
	})
}

// In WIN1250, the bytes of ÓŁ are the UTF-8 of ӣ. In WIN1251, those of Рё are that of и.
func TestInstallKeepsCorrectNames(t *testing.T) {
	current := testbin.Holdfast(t)
	for name, test := range map[string]struct {
		lock, key string
		install   func(t *testing.T, dsn string)
	}{
		"in psql's session": {"Рё", "K", func(t *testing.T, dsn string) {
			dir := t.TempDir()
			writeFiles(t, dir, map[string]string{"up.sql": string(run(t, nil, current, "engine", "install", "--print"))})
			run(t, nil, "psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", dir+"/up.sql", dsn+"&client_encoding=WIN1251")
		}},
		"of an unrelated role": {"Рё", "K", func(t *testing.T, dsn string) {
			must(openDB(t, "pgx", dsn).Exec(`DO $$ BEGIN
				EXECUTE format('CREATE ROLE %1$s_reports; ALTER ROLE %1$s_reports IN DATABASE %1$s SET client_encoding = WIN1251', current_database());
			END $$`))(t)
			installEngine(t, current, dsn)
		}},
		"in the address": {"SPÓŁKA", "SPÓŁKA", func(t *testing.T, dsn string) {
			installEngine(t, current, dsn+"&client_encoding=WIN1250")
		}},
		"in the address, with a key that looks misread": {"billing", "Рё", func(t *testing.T, dsn string) {
			installEngine(t, current, dsn+"&client_encoding=WIN1251")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := pgtest.Shared(t).Database(t)
			job := "run " + test.lock + " --once-for " + test.key + " -- true"
			expectOnEngine(t, lastOldEngine.binary(t), dsn, job, 0, "")
			test.install(t, dsn)
			expectOnEngine(t, current, dsn, job, 75, "succeeded")
		})
	}
}

// WIN1252 lacks the second byte of the Cyrillic с, so the install gives these names octal escapes.
func TestUnreadableNamesAreEscaped(t *testing.T) {
	current := testbin.Holdfast(t)
	dsn := encodedDatabase(t, `CREATE DATABASE %s TEMPLATE template0 ENCODING 'WIN1252' LOCALE 'C'`)
	old := newMisreader(t, dsn).withEngine(dsn)
	keys := map[string]string{"счёт": "k", "billing": "счёт"}
	for lock, key := range keys {
		old.succeed(lock, key)
	}
	installEngine(t, current, dsn)
	expectOnEngine(t, current, dsn, "lock list", 0, "billing")
	expectOnEngine(t, current, dsn, "lock get billing", 0, "succeeded")
}

// writeOnOwnPool arms a gate and writes through it, on a pool that names no encoding.
func writeOnOwnPool(t *testing.T, dsn string, token fence.Token) error {
	g, err := sqlgate.NewPostgres(t.Context(), openDB(t, "pgx", dsn), sqlgate.Config{Lock: token.Lock, Bound: time.Minute, Logger: quiet})
	if err != nil {
		return err
	}
	if err := g.Arm(t.Context(), token); err != nil {
		return err
	}
	return g.Do(t.Context(), token, nil, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO guarded DEFAULT VALUES")
		return err
	})
}

// Go armed another mark than Python's, so the stale write of either committed.
func TestGateHasOneMarkInEveryEncoding(t *testing.T) {
	eachEncoding(t, func(t *testing.T, dsn string) {
		const lock = "Ábüro"
		current, old, db := testbin.Holdfast(t), newMisreader(t, dsn).withGate(dsn), openDB(t, "pgx", dsn)
		arm := func(number uint64) string {
			return "gate arm --kind postgres --dsn " + dsn + " --token " + tokenOf(lock, number).String()
		}
		armInPython := func(number uint64) string {
			const script = `import holdfast, holdfast.gates, psycopg, sys
try:
    holdfast.gates.PostgresGate(lambda: psycopg.connect(sys.argv[1])).arm(sys.argv[2])
except holdfast.HoldfastError as error:
    print(error)`
			return string(runPython(t, "-c", script, dsn, tokenOf(lock, number).String()))
		}
		var serverEncoding string
		check(t, db.QueryRow(`SELECT getdatabaseencoding()`).Scan(&serverEncoding))
		must(old.db.Exec(`SELECT holdfast.holdfast_guard_install('guarded', $1)`, lock))(t)
		// A misreading client could arm the other form afterwards, which would not stop this holder.
		expectOnEngine(t, current, dsn, arm(33), 1, anotherForm)
		check(t, old.arm(lock, 34))

		if err := writeOnOwnPool(t, dsn, tokenOf(lock, 35)); !strings.Contains(fmt.Sprint(err), "another form") {
			t.Errorf("before the install: %v", err)
		}
		if serverEncoding != "UTF8" && !strings.Contains(armInPython(35), "another form") {
			t.Error("Python has armed the other form")
		}

		expectOnEngine(t, current, dsn, "gate sql install --dsn "+dsn, 0, "")
		for number, want := range map[uint64]fence.Kind{33: fence.KindStale, 34: fence.KindNone} {
			if err := writeOnOwnPool(t, dsn, tokenOf(lock, number)); fence.KindOf(err) != want || (want == fence.KindNone && err != nil) {
				t.Errorf("token %d: got %v, want %q", number, err, want)
			}
		}
		wantText(t, armInPython(36), "")
		if err := writeOnOwnPool(t, dsn, tokenOf(lock, 35)); fence.KindOf(err) != fence.KindStale {
			t.Errorf("after Python's arming: %v", err)
		}
		if err := old.arm(lock, 37); !strings.Contains(fmt.Sprint(err), "another form") {
			t.Errorf("arming the misread name: %v", err)
		}

		check(t, sqlgate.GuardTable(t.Context(), db, sqlgate.Config{Lock: "März"}, "guarded"))
		check(t, writeOnOwnPool(t, dsn, tokenOf("März", 1)))
		if err := writeOnOwnPool(t, dsn, tokenOf("日本", 1)); !strings.Contains(fmt.Sprint(err), "cannot hold the name") {
			t.Errorf("a name that the encoding lacks: %v", err)
		}
	})
}

// The installer did not know the pools' encodings, so it left their marks, and a stale write committed.
func TestGateRenamesTheMarksOfOtherPools(t *testing.T) {
	const lock = "Größe"
	current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)
	db := newMisreader(t, dsn).withGate(dsn).db
	for encoding, number := range map[string]uint64{"LATIN1": 34, "WIN1252": 32} {
		check(t, newMisreader(t, dsn+"&client_encoding="+encoding).arm(lock, number))
	}

	grant := must(lockerOn(t, db).TryAcquire(t.Context(), lock, holdfast.UntilClose()))(t)
	if out, err := psql(t, dsn, run(t, nil, current, "gate", "sql", "install", "--print")); err == nil ||
		!strings.Contains(out, "is held") {
		t.Errorf("beside a holder: %v: %s", err, out)
	}
	check(t, grant.Release(t.Context()))

	expectOnEngine(t, current, dsn, "gate sql install --dsn "+dsn, 0, "")
	var names string
	check(t, db.QueryRow(`SELECT string_agg(lock, ' ') FROM holdfast.holdfast_gate_mark`).Scan(&names))
	wantText(t, names, lock)
	if err := writeOnOwnPool(t, dsn, tokenOf(lock, 33)); fence.KindOf(err) != fence.KindStale {
		t.Errorf("got %v, want a stale token", err)
	}
	check(t, writeOnOwnPool(t, dsn, tokenOf(lock, 35)))
}

// Without the pool's encoding, nothing shows that another form exists, so these keys ran again.
func TestForeignLettersOfAPoolOutliveItsEncoding(t *testing.T) {
	current, dsn := testbin.Holdfast(t), pgtest.Shared(t).Database(t)
	pool := dsn + "&client_encoding=LATIN1"
	old := newMisreader(t, pool).withEngine(dsn)
	renamed := map[string]string{"счёт": "k", "billing": "płace", "płace-2": "k"}
	for lock, key := range renamed {
		old.succeed(lock, key)
	}
	old.succeed("płace-1", "k")
	newMisreader(t, dsn).succeed("płace-2", "other") // both of its forms are in use
	installEngine(t, current, pool)
	for lock, key := range renamed {
		expectOnEngine(t, current, dsn, "run "+lock+" --once-for "+key+" -- true", 75, "succeeded")
	}
	expectOnEngine(t, current, dsn, "run płace-1 --once-for k -- true", 75, "succeeded")
}
