//go:build integration

package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/render"
	"holdfast/internal/testkit/testutil"
)

// A runKeeper is a server or a database that keeps runs, seen through the command line.
type runKeeper struct {
	t    *testing.T
	env  []string
	lock string
	// expel ends the sessions of the lock's holder, as its lease would.
	expel func(k runKeeper)
}

func (k runKeeper) start(args ...string) *program {
	return start(k.t, k.env, append([]string{"run", k.lock, "--ttl", "1m"}, args...)...)
}

func (k runKeeper) lockCommand(code int, command string, args ...string) *program {
	k.t.Helper()
	return run(k.t, code, k.env, append([]string{"lock", command, k.lock}, args...)...)
}

func (k runKeeper) get() (l render.LockJSON) {
	if p := start(k.t, k.env, "lock", "get", k.lock, "-o", "json"); p.wait() == 0 {
		noError(k.t, json.Unmarshal([]byte(p.stdout.String()), &l))
	}
	return l
}

func (k runKeeper) queued(n int) {
	eventually(k.t, fmt.Sprint(n, " waiters"), func() bool { return k.get().Waiters == n })
}

// awaitOutcome returns when n hosts wait for a running occurrence. On PostgreSQL they leave no
// trace, so it lets another host wait for longer than their starts can be delayed.
func (k runKeeper) awaitOutcome(schedule []string, n int) {
	if strings.HasPrefix(k.env[0], "HOLDFAST_ENGINE=") {
		k.start(with(schedule, "--wait", "6s", "--", "false")...).expect(exit.Conflict).says("is running")
		n = 0
	}
	k.queued(n)
}

// hold starts a run that lasts until end is called, and then exits with code.
func (k runKeeper) hold(code int, args ...string) (end func() *program) {
	file := filepath.Join(k.t.TempDir(), "end")
	p := k.start(append(args, "--", "bash", "-c", untilFile+fmt.Sprint("exit ", code), "x", file)...).runs("bash")
	return func() *program { create(k.t, file); return p }
}

// farSchedule returns the flags of a daily schedule whose occurrence was twelve hours ago, and that occurrence.
func farSchedule(more ...string) (flags []string, occurrence string) {
	at := time.Now().UTC().Add(-12 * time.Hour).Truncate(time.Minute)
	return append([]string{"--schedule", fmt.Sprintf("%d %d * * *", at.Minute(), at.Hour()), "--time-zone", "utc"}, more...), at.Format(time.RFC3339)
}

func with(flags []string, more ...string) []string {
	return append(flags[:len(flags):len(flags)], more...)
}

// keyCases hold on a Holdfast server and on PostgreSQL alike.
var keyCases = map[string]func(t *testing.T, k runKeeper){
	"a key runs once": func(t *testing.T, k runKeeper) {
		const odd = `-<b>"it's" $(x); @`
		k.lockCommand(exit.Failure, "check", "--succeeded-within", "1h").says("no run")
		k.lockCommand(exit.Missing, "get")
		k.start("--once-for", odd, "--", "sh", "-c", `echo "$HOLDFAST_ONCE_FOR $HOLDFAST_ATTEMPT"`).expect(0).prints(odd + " 1")
		k.start("--once-for", odd, "--retry-failed", "--", "false").expect(exit.Conflict).says(" succeeded at ", "clear-run")
		k.start("--once-for", odd, "--conflict-exit-code", "0", "--", "false").expect(0).quiet()
		k.lockCommand(0, "check", "--succeeded-within", "1h")
		k.lockCommand(exit.Missing, "clear-run", "other")
		k.lockCommand(0, "clear-run", "--", odd)
		k.start("--once-for", odd, "--", "true").expect(0)
	},
	"a failed key runs again only on request": func(t *testing.T, k runKeeper) {
		for range 5 {
			k.start("--once-for", "k", "--retry-failed", "--", "sh", "-c", "exit 3").expect(3)
		}
		k.start("--once-for", "k", "--", "true").expect(exit.Conflict).says(`"k" failed at `, "exit code 3", "--retry-failed")
		k.lockCommand(exit.Failure, "check", "--succeeded-within", "1h").says(`last run: "k" failed`)
		k.start("--once-for", "k", "--retry-failed", "--", "sh", "-c", "echo $HOLDFAST_ATTEMPT").expect(0).prints("6")
		l := k.get()
		if oldest := l.Runs[0].Previous.Previous.Previous; l.RunCount != 1 || l.LastSuccess.Attempts != 6 || *oldest.ExitCode != 3 || oldest.Previous != nil {
			t.Errorf("got %+v", l)
		}
	},
	"a run does not await its own key": func(t *testing.T, k runKeeper) {
		p := k.start("--once-for", "k", "--", binary(t), "run", k.lock, "--once-for", "k", "--", "true")
		if code := p.wait(); code != exit.Conflict && code != exit.Usage {
			t.Errorf("exit code %d", code)
		}
		p.says("not reentrant")
	},
	"a forgotten key runs again": func(t *testing.T, k runKeeper) {
		k.start("--once-for", "k", "--remember", "1s", "--", "false").expect(1)
		eventually(t, "the end of --remember", func() bool { return k.get().RunCount == 0 })
		k.start("--once-for", "k", "--", "sh", "-c", "echo $HOLDFAST_ATTEMPT").expect(0).prints("1")
	},
	"a reaped holder's run is lost": func(t *testing.T, k runKeeper) {
		holder := k.start("--once-for", "k", "--", "sleep", "1000").runs("sleep")
		k.start("--once-for", "k", "--no-wait", "--", "true").expect(exit.Conflict).says(`"k" is running since`)
		k.lockCommand(exit.Failure, "clear-run", "k")
		holder.signal(syscall.SIGKILL)
		k.expel(k)
		k.lockCommand(0, "get").prints(`"k" lost its lock`)
		k.start("--once-for", "k", "--conflict-exit-code", "0", "--", "false").expect(exit.Conflict).says("lost its lock")
		k.start("--once-for", "k", "--retry-failed", "--", "echo", "again").expect(0).prints("again")
	},
	// Under the schedule's long TTL, the occurrence was skipped in silence.
	"a skip names a silent holder": func(t *testing.T, k runKeeper) {
		schedule, _ := farSchedule("--no-wait", "--conflict-exit-code", "0")
		line := with(with([]string{"run", k.lock}, schedule...), "--", "sleep", "1000")
		start(t, k.env, line...).runs("sleep").signal(syscall.SIGKILL)
		eventually(t, "a long silence", func() bool { return *k.get().Holders[0].LastRenewalMS > 15_000 })
		run(t, 0, k.env, line...).says("its holder has not renewed the lock")
	},
	// It was refused at once, and with code 0 a script went on although the run then failed.
	"a second call awaits the outcome": func(t *testing.T, k runKeeper) {
		for key, c := range map[string]struct{ first, second int }{"succeeds": {0, 9}, "fails": {3, exit.Conflict}} {
			end := k.hold(c.first, "--once-for", key)
			flags := []string{"--once-for", key, "--conflict-exit-code", "9"}
			k.start(with(flags, "--no-wait", "--", "true")...).expect(9)
			k.start(with(flags, "--wait", "300ms", "--", "true")...).expect(exit.Conflict)
			waiter := k.start(with(flags, "--", "true")...).says("waiting for ")
			end().expect(c.first)
			waiter.expect(c.second)
		}
	},
	// TestUnfinishedWorkFailsTheRun has the default, which takes a minute.
	"a command may leave helpers behind": func(t *testing.T, k runKeeper) {
		leaves := func(key string, flags ...string) *program {
			return k.start(with(flags, "--once-for", key, "--grace", "50ms", "--", "sh", "-c", "(sleep 3; echo late) &")...)
		}
		leaves("work").expect(0).prints("late")
		leaves("tunnel", "--allow-leftovers").expect(0).quiet()
		env := k.env
		k.env = with(env, "HOLDFAST_ALLOW_LEFTOVERS=yes")
		leaves("variable").expect(0).quiet()
		leaves("overridden", "--allow-leftovers=false").expect(0).prints("late")
		k.env = with(env, "HOLDFAST_ALLOW_LEFTOVERS=perhaps")
		leaves("mistyped").expect(exit.Usage)
	},
	"a late outcome is reported": func(t *testing.T, k runKeeper) {
		end := k.hold(0, "--once-for", "k", "--ttl", "1h")
		k.expel(k)
		if p := end(); p.wait() != exit.Lost {
			p.says("may not be recorded")
		}
		k.lockCommand(0, "get").prints(`"k" lost its lock`)
	},
	// It was granted the key, and every other host was then refused.
	"a killed waiter uses no key": func(t *testing.T, k runKeeper) {
		end := k.hold(0, "--once-for", "before")
		killed := k.start("--once-for", "k", "--", "false")
		k.queued(1)
		killed.signal(syscall.SIGKILL)
		killed.wait()
		end().expect(0)
		next := k.start("--once-for", "k", "--ttl", "20s", "--", "sh", "-c", "echo $HOLDFAST_ATTEMPT")
		k.queued(1)
		k.expel(k)
		next.expect(0).prints("1")
	},
	// run exited with 1, and its key was used.
	"a lease that ends during arming": func(t *testing.T, k runKeeper) {
		file := filepath.Join(t.TempDir(), "shop.db")
		create(t, file)
		end := k.hold(0, "--once-for", "before")
		waiter := k.start("--once-for", "k", "--ttl", "6s", "--arm", "sqlite="+file, "--", "sh", "-c", "echo $HOLDFAST_ATTEMPT")
		k.queued(1)
		writer := testutil.Must(testutil.OpenDB(t, "sqlite", file).Conn(t.Context()))(t)
		testutil.Must(writer.ExecContext(t.Context(), "BEGIN IMMEDIATE"))(t)
		end().expect(0)
		eventually(t, "the run", func() bool { return k.get().Runs[0].Key == "k" })
		waiter.signal(syscall.SIGSTOP)
		eventually(t, "the end of the lease", func() bool { return len(k.get().Holders) == 0 })
		testutil.Must(writer.ExecContext(t.Context(), "ROLLBACK"))(t)
		waiter.signal(syscall.SIGCONT)
		if waiter.expect(0).prints("1"); strings.Contains(waiter.stderr.String(), "may count as used") {
			t.Error(waiter.stderr)
		}
	},
	"a command that cannot start uses no key": func(t *testing.T, k runKeeper) {
		k.start("--once-for", "k", "--", "/no/such/command").expect(exit.NotFound)
		k.start("--once-for", "k", "--", writeExecutable(t, "\x7fELF\x00")).expect(exit.NotExecutable)
		k.start("--once-for", "k", "--", "true").expect(0)
	},
	// With exit code 0, a key that nobody ran looked like one that another host had.
	"another key is no reason to skip": func(t *testing.T, k runKeeper) {
		end := k.hold(0, "--once-for", "other")
		daily, _ := farSchedule("--conflict-exit-code", "0")
		for _, limit := range []string{"--no-wait", "--wait=300ms"} {
			k.start(with(daily, limit, "--", "false")...).expect(exit.Conflict)
		}
		k.start("--once-for", "other", "--no-wait", "--retry-failed", "--conflict-exit-code", "0", "--", "false").expect(0).quiet()
		k.start("--once-for", "k", "--no-wait", "--conflict-exit-code", "0", "--", "false").expect(exit.Conflict).says(`key "k" was not run`)
		waiter := k.start("--once-for", "k", "--", "echo", "ran")
		k.queued(1)
		end().expect(0)
		waiter.expect(0).prints("ran")
	},
	"hosts wait for the success of an occurrence": func(t *testing.T, k runKeeper) {
		daily, occurrence := farSchedule()
		file := filepath.Join(t.TempDir(), "end")
		host := func(flags ...string) *program {
			return k.start(with(with(daily, flags...), "--", "bash", "-c", untilFile, "x", file)...)
		}
		hosts := []*program{host().runs("bash"), host(), host("--retry-failed")}
		k.awaitOutcome(daily, 2)
		create(t, file)
		for _, p := range append(hosts, host()) {
			p.expect(0).quiet()
		}
		k.start(with(daily, "--", "false")...).expect(0).says("was skipped", "another command")
		if l := k.get(); l.RunCount != 1 || l.LastSuccess.Key != occurrence {
			t.Errorf("got %+v, want the key %s", l, occurrence)
		}
	},
	"hosts learn of the failure of an occurrence": func(t *testing.T, k runKeeper) {
		daily, occurrence := farSchedule()
		end := k.hold(3, daily...)
		watcher := k.start(with(daily, "--", "true")...)
		k.awaitOutcome(daily, 1)
		end().expect(3)
		watcher.expect(exit.Conflict).says("failed at", "exit code 3")
		k.start(with(daily, "--conflict-exit-code", "0", "--", "true")...).expect(0).says("failed at")
		k.start(with(daily, "--retry-failed", "--", "sh", "-c", "echo $HOLDFAST_OCCURRENCE $HOLDFAST_ATTEMPT")...).expect(0).prints(occurrence + " 2")
	},
	"hosts in two time zones queue behind other work": func(t *testing.T, k runKeeper) {
		yearly := fmt.Sprintf("0 0 1 %d *", time.Now().AddDate(0, 6, 0).Month())
		end := k.hold(0, "--once-for", "overrun")
		var hosts []*program
		for i, zone := range []string{"UTC", "Asia/Tokyo"} {
			k.env = append(k.env[:1:1], "TZ="+zone)
			hosts = append(hosts, k.start("--schedule", yearly, "--", "echo", "ran"))
			k.queued(i + 1)
		}
		end().expect(0)
		hosts[0].expect(0).prints("ran")
		if out := hosts[1].expect(0).says("already started").stdout.String(); out != "" {
			t.Errorf("the second host printed %q", out)
		}
	},
	// The same crontab line ran twice a night.
	"another host has another time zone": func(t *testing.T, k runKeeper) {
		yearly := fmt.Sprintf("0 0 1 %d *", time.Now().AddDate(0, 6, 0).Month())
		k.start("--schedule", yearly, "--time-zone", "Etc/UTC", "--", "true").expect(0).quiet()
		k.env = append(k.env[:1:1], "TZ=UTC")
		k.start("--schedule", yearly, "--", "true").expect(0).quiet()
		k.env[1] = "TZ=Asia/Tokyo"
		k.start("--schedule", yearly, "--", "false").expect(0).says("already started", yearly+" in Etc/UTC", yearly+" in Asia/Tokyo")
		k.jobCommand(0, "check").quiet()
		k.start("--schedule", yearly, "--time-zone", "Asia/Tokyo", "--", "echo", "ran").expect(0).prints("ran").says("schedule differs")
	},
}

func TestKeysOnAServerAndOnPostgreSQL(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	db := testutil.OpenDB(t, "pgx", postgres.DSN("postgres"))
	for engine, k := range map[string]runKeeper{
		"server":   {env: dev(t).on(), expel: func(k runKeeper) { run(k.t, 0, k.env, "session", "end", k.get().Holders[0].Session) }},
		"postgres": {env: []string{"HOLDFAST_ENGINE=" + postgres.TCP("postgres")}, expel: func(k runKeeper) { deleteHoldersSession(k, db) }},
	} {
		for name, test := range keyCases {
			t.Run(engine+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, runKeeper{t, k.env, name, k.expel})
			})
		}
	}
}

func deleteHoldersSession(k runKeeper, db *sql.DB) {
	testutil.Must(db.Exec(`UPDATE holdfast.holdfast_session SET ended = now(), end_cause = 'expired'
WHERE id = (SELECT session FROM holdfast.holdfast_request WHERE lock = $1 AND state = 'held')`, k.lock))(k.t)
}
