//go:build integration

package commandtest

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"io"
	"log"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"holdfast/internal/testkit/testwait"
)

var mysqlTakeovers = flag.Int("mysql-takeovers", 16, "the number of takeovers on each of MySQL and MariaDB")

// A racer is a chain of holders of one lock. The test plays their command, through their relays.
type racer struct {
	*mysqlShop
	holder command
	revoke func()
	relay  *sql.DB
}

func (r *racer) startHolder(flags ...string) {
	r.holder, r.revoke = r.stubborn(`echo "port $MYSQL_TCP_PORT."; exec sleep 3600`, append(flags, "--fence=MYSQL_HOST")...)
}

// awaitHolder returns once the holder has armed the gate.
func (r *racer) awaitHolder() {
	port, err := r.holder.AwaitOutput(regexp.MustCompile(`port \d+\.`))
	check(r.t, err)
	config, err := driver.ParseDSN(fmt.Sprintf("%s:%s@tcp(127.0.0.1:%s)/%s?tls=skip-verify", r.name, password, strings.Trim(port, "port ."), r.database))
	check(r.t, err)
	config.Logger = log.New(io.Discard, "", 0)
	connector, err := driver.NewConnector(config)
	check(r.t, err)
	r.relay = sql.OpenDB(connector)
}

// writeUntil ignores errors, and writes once more after done. Each turn resets or replaces its connection.
func writeUntil(ctx context.Context, db *sql.DB, done <-chan struct{}) {
	for turn, isLast := 0, false; !isLast; turn++ {
		select {
		case <-done:
			isLast = true
		case <-time.After(time.Duration(turn) * 10 * time.Millisecond):
		}
		conn, err := db.Conn(ctx)
		if err != nil {
			continue
		}
		_, _ = conn.ExecContext(ctx, "DO RELEASE_ALL_LOCKS()")
		_, _ = conn.ExecContext(ctx, "INSERT INTO item VALUES (2)")
		if turn%2 == 1 {
			db.SetMaxIdleConns(0)
			conn.Close()
			db.SetMaxIdleConns(2)
		}
		conn.Close()
	}
}

// startBystanders repeats a dump, and keeps an idle session of the holders' user. stop checks that neither was ended.
func (r *racer) startBystanders() (stop func()) {
	// The test's own transactions would deadlock with a dump of their tables.
	dumps := r.sh(`until [ -e "$SCRATCH/stop" ]; do ` + mysqldump + `$GATE_DATABASE --databases --ignore-table="$MYSQL_DATABASE.brake" ` +
		`--ignore-table="$MYSQL_DATABASE.job" >/dev/null; sleep 0.3; done; rm "$SCRATCH/stop"`)
	pool := r.open(fmt.Sprintf("%s:%s@tcp(127.0.0.1:%d)/%s?tls=skip-verify", r.name, password, r.server.Port(), r.database))
	idle, err := pool.Conn(r.t.Context())
	check(r.t, err)
	return func() {
		defer pool.Close()
		defer idle.Close()
		r.signal("stop")
		dumps.expect(0)
		check(r.t, idle.PingContext(r.t.Context()))
	}
}

// takeOver replaces a holder that has an open transaction, a waiting statement and a busy writer.
func (r *racer) takeOver(state string) {
	ctx, old, revoke, relay := r.t.Context(), r.holder, r.revoke, r.relay
	defer relay.Close()
	stopBystanders := r.startBystanders()
	open, err := relay.Begin()
	check(r.t, err)
	_, err = open.Exec("UPDATE job SET turns = turns + 1")
	check(r.t, err)
	insert, release := r.brake()
	release = sync.OnceFunc(release)
	var writers sync.WaitGroup
	armed := make(chan struct{})
	writers.Go(func() { _, _ = relay.Exec(insert) })
	r.awaitSession("info LIKE 'INSERT INTO item SELECT%'")
	writers.Go(func() { writeUntil(ctx, relay, armed) })

	r.startHolder()
	switch state {
	case "paused":
		check(r.t, old.Process().Pause(ctx))
	case "killed":
		check(r.t, old.Signal(syscall.SIGKILL))
	}
	revoke()
	// If a dump has kept a connection from being recorded, the successor can only wait.
	progress, err := r.holder.AwaitOutput(regexp.MustCompile(`port \d|waiting for an earlier holder`))
	check(r.t, err)
	if strings.HasPrefix(progress, "waiting") {
		r.t.Logf("after a %s holder: %s", state, r.holder.Output())
		release()
		if state == "paused" {
			check(r.t, old.Process().Resume())
		}
	}
	r.awaitHolder()
	// The rollback begins with the last row, so the first is free last.
	r.want("SELECT COUNT(*) FROM (SELECT id FROM job WHERE id = 1 FOR UPDATE SKIP LOCKED) AS free", "1")
	before := r.query("SELECT COUNT(*) FROM item")

	// A run that resumed at once would end its own connections.
	release()
	testwait.Until(r.t, "the end of the statement", func() bool { return r.sessions("info LIKE 'INSERT INTO item SELECT%'") == "0" })
	if state == "paused" {
		check(r.t, old.Process().Resume())
	}
	close(armed)
	if open.Commit() == nil {
		r.t.Errorf("a %s holder has committed after the takeover", state)
	}
	writers.Wait()
	old.Kill()
	stopBystanders()
	r.want("SELECT COUNT(*) FROM item", before)
}

func TestMySQLRacingTakeovers(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		const locks, roundsPerRestart = 8, 25
		first := f.newPrivateShop(t)
		var racers []*racer
		for i := range locks {
			r := &racer{mysqlShop: newMySQLShop(t, first.server)}
			if i%2 == 1 {
				r.keepGateApart()
				r.setenv("GATE_DATABASE=" + r.database + "_holdfast")
			}
			r.exec("CREATE TABLE job (id int AUTO_INCREMENT PRIMARY KEY, turns int); INSERT INTO job (turns) VALUES (0)" + strings.Repeat(", (0)", 2999))
			r.startHolder()
			r.awaitHolder()
			racers = append(racers, r)
		}
		for round := 0; round*locks < *mysqlTakeovers && !t.Failed(); round++ {
			if round%roundsPerRestart == 1 {
				check(t, first.server.End())
				check(t, first.server.Run())
			}
			var running sync.WaitGroup
			for i, r := range racers {
				running.Go(func() { r.takeOver([]string{"running", "paused", "killed"}[(round+i)%3]) })
			}
			running.Wait()
		}
	})
}

// After a restart, other clients get the IDs that the gate has recorded.
func TestMySQLRestartSparesOtherClients(t *testing.T) {
	eachFlavor(t, func(t *testing.T, f *flavor) {
		r := &racer{mysqlShop: f.newPrivateShop(t)}
		r.startHolder()
		r.awaitHolder()
		defer r.relay.Close()
		var last int
		check(t, r.relay.QueryRow("SELECT CONNECTION_ID()").Scan(&last))
		check(t, r.holder.Process().Pause(t.Context()))
		check(t, r.server.End())
		check(t, r.server.Run())
		others := r.open(fmt.Sprintf("%s:%s@tcp(127.0.0.1:%d)/?tls=skip-verify", r.name, password, r.server.Port()))
		var bystanders []*sql.Conn
		for id := 0; id < last; {
			conn, err := others.Conn(t.Context())
			check(t, err)
			defer conn.Close()
			check(t, conn.QueryRowContext(t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
			bystanders = append(bystanders, conn)
		}
		check(t, r.holder.Process().Resume())
		r.relay.SetMaxIdleConns(0)
		check(t, r.relay.Ping())
		r.revoke()
		r.client("true").expect(0)
		for _, conn := range bystanders {
			check(t, conn.PingContext(t.Context()))
		}
	})
}

// MySQL says that a killed connection is gone while it still rolls back.
func TestMySQLTakeoverWaitsForTheRollback(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec("INSERT INTO item VALUES (0)" + strings.Repeat(", (0)", 349) + "; CREATE TABLE job (id int AUTO_INCREMENT PRIMARY KEY, turns int); INSERT INTO job (turns) SELECT 0 FROM item a, item b")
		old, revoke := s.stubborn(`(echo "BEGIN; UPDATE job SET turns = 1; SELECT 'paused';"; sleep 3600) | `+mysql, "--fence=MYSQL_HOST")
		old.awaitText("paused")
		revoke()
		s.client(mysql+`-e 'SELECT "free" FROM job WHERE id = 1 FOR UPDATE SKIP LOCKED'`).expect(0, "free")
	})
}
