//go:build integration

package main

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/lockcmd"
	"holdfast/fence"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

func (k runKeeper) jobCommand(code int, command string, args ...string) *program {
	k.t.Helper()
	return run(k.t, code, k.env, append([]string{"job", command, k.lock}, args...)...)
}

// operatorCases hold on a Holdfast server and on PostgreSQL alike.
var operatorCases = map[string]func(t *testing.T, k runKeeper){
	"unknown names and bad input": func(t *testing.T, k runKeeper) {
		k.jobCommand(exit.Missing, "retire").says("no job")
		k.jobCommand(exit.Missing, "dismiss", "--all").says("no job")
		k.jobCommand(exit.Usage, "set", "--schedule", "0 0 31 4 *").says("never occurs")
		k.lockCommand(exit.Missing, "revoke", "--token", "999999").says("is free")
		k.jobCommand(exit.Failure, "check").says("no job was found")
	},
	"failed keys stay until they succeed or are dismissed": func(t *testing.T, k runKeeper) {
		for _, key := range []string{"a", "it's @", "c"} {
			k.start("--once-for", key, "--", "false").expect(1)
		}
		k.start("--once-for", "a", "--retry-failed", "--", "true").expect(0)
		k.jobCommand(exit.Failure, "check").prints("2: c, ", "not declared").says("unhealthy jobs: 1")
		k.lockCommand(0, "list").prints("free, last run succeeded", "(job: failed)")
		k.jobCommand(exit.Missing, "dismiss", "a").says("not among")
		k.jobCommand(0, "dismiss", "it's @").prints("dismissed: 1")
		k.jobCommand(0, "dismiss", "--all").prints("dismissed: 1")
		k.jobCommand(0, "check").quiet()
		k.start("--once-for", "c", "--", "true").expect(exit.Conflict)
	},
	"the list calls no dismissed run failed": func(t *testing.T, k runKeeper) {
		for i, end := range [][]string{{"dismiss", "0"}, {"dismiss", "--all"}, {"retire"}} {
			k.start("--once-for", fmt.Sprint(i), "--", "false").expect(1)
			k.lockCommand(0, "list").prints("free, last run failed")
			k.jobCommand(0, end[0], end[1:]...)
			k.lockCommand(0, "list").prints(" ago, dismissed")
		}
	},
	"the rule for failures": func(t *testing.T, k runKeeper) {
		k.start("--once-for", "a", "--", "false").expect(1)
		k.start("--once-for", "b", "--", "true").expect(0)
		k.jobCommand(0, "set", "--every", "1h", "--failures", "until-success").prints(`"a" failed`)
		k.start("--once-for", "c", "--", "true").expect(0)
		k.jobCommand(0, "check")
	},
	"unstarted keys end with a scheduled success": func(t *testing.T, k runKeeper) {
		k.start("--once-for", "a", "--", "/no/such/command").expect(exit.NotFound)
		k.start("--once-for", "b", "--", writeExecutable(t, "\x7fELF\x00")).expect(exit.NotExecutable)
		k.jobCommand(exit.Failure, "check").prints("not-started", "2: b, a")
		daily, _ := farSchedule("--no-wait", "--", "true")
		k.start(daily...).expect(0)
		k.jobCommand(0, "list", "--declared").prints(" ok ", "in UTC, grace auto")
	},
	"overdue outlasts the runs": func(t *testing.T, k runKeeper) {
		k.jobCommand(0, "set", "--every", "1s")
		k.start("--once-for", "a", "--remember", "1s", "--", "true").expect(0)
		eventually(t, "the end of --remember", func() bool { l := k.get(); return l.RunCount == 0 && l.Job.Overdue })
		k.jobCommand(0, "set", "--every", "1s").prints("overdue")
		k.jobCommand(exit.Failure, "check", "-o", "json").prints(`"overdue":true`, `"succeeded":`)
		k.jobCommand(0, "retire")
		k.jobCommand(0, "check")
	},
	"retirement outlasts the crontab line": func(t *testing.T, k runKeeper) {
		daily, _ := farSchedule("--retry-failed", "--no-wait", "--", "false")
		k.start(daily...).expect(1)
		k.jobCommand(0, "retire")
		k.start(daily...).expect(1)
		k.jobCommand(0, "list", "-o", "json").prints(`"retired":true`, `"declared":false`, `"failed_key_count":0`)
		k.start("--once-for", "a", "--", "false").expect(1)
		k.jobCommand(exit.Failure, "check").prints("1: a")
	},
	// The monitor kept the first schedule for ever.
	"an edited schedule is followed": func(t *testing.T, k runKeeper) {
		now := time.Now().UTC()
		scheduled := func(hoursAgo int) (*program, string) {
			cron := fmt.Sprintf("0 %d * * *", now.Add(-time.Duration(hoursAgo)*time.Hour).Hour())
			return k.start("--schedule", cron, "--time-zone", "UTC", "--no-wait", "--", "true").expect(0), cron + " in UTC"
		}
		declared := func(want string) { k.jobCommand(0, "list", "--declared").prints(want); k.jobCommand(0, "check") }
		_, first := scheduled(12)
		edited, second := scheduled(10)
		if edited.says("now declared as " + second); strings.Count(edited.stderr.String(), "warning") != 1 {
			t.Errorf("want one warning: %s", edited.stderr)
		}
		declared(second + ", grace auto")
		again, _ := scheduled(10)
		again.quiet()

		// A line that is only skipped could never be replaced again.
		scheduled(12)
		declared(second)
		k.lockCommand(0, "clear-run", k.get().Runs[1].Key)
		scheduled(12)
		declared(first)

		cron, _, _ := strings.Cut(first, " in ")
		for i, own := range [][]string{{"--schedule", "@yearly", "--grace", "auto"}, {"--schedule", cron, "--grace", "9h"}, {"--schedule", cron, "--grace", "auto", "--failures", "per-key"}} {
			k.jobCommand(0, "set", own...)
			p, _ := scheduled(8 - i)
			p.says("is declared as " + own[1])
			declared(own[1])
			k.lockCommand(0, "clear-run", k.get().Runs[0].Key)
		}
	},
	// The declaration then looked like an operator's, so the crontab line never got it back.
	"a skipped start leaves the declaration": func(t *testing.T, k runKeeper) {
		hour := time.Now().UTC().Add(-12 * time.Hour)
		daily := fmt.Sprintf("0 %d * * *", hour.Hour())
		k.start("--schedule", daily, "--time-zone", "UTC", "--no-wait", "--", "true").expect(0)
		for zone, cron := range map[string]string{
			"UTC":        fmt.Sprintf("0 %d * * %d", hour.Hour(), hour.Weekday()),
			"Asia/Tokyo": fmt.Sprintf("0 %d * * *", (hour.Hour()+9)%24),
		} {
			k.start("--schedule", cron, "--time-zone", zone, "--no-wait", "--", "false").expect(0)
			k.jobCommand(0, "list", "--declared").prints(daily + " in UTC")
		}
	},
	"a check of declared jobs leaves out the others": func(t *testing.T, k runKeeper) {
		k.start("--once-for", "k", "--", "false").expect(1)
		k.jobCommand(1, "check")
		k.jobCommand(exit.Failure, "check", "--declared").says("no declared job was found")
		k.jobCommand(0, "set", "--every", "1h")
		k.jobCommand(1, "check", "--declared")
	},
	// A change of the grace moved the job to UTC.
	"a declaration keeps its zone": func(t *testing.T, k runKeeper) {
		for _, step := range []struct{ flag, zone string }{
			{"--grace=4h", "UTC"}, {"--schedule=TZ=Europe/Berlin @weekly", "Europe/Berlin"}, {"--grace=4h", "Europe/Berlin"},
			{"--time-zone=Asia/Tokyo", "Asia/Tokyo"}, {"--time-zone=UTC", "UTC"},
		} {
			k.jobCommand(0, "set", "--schedule=@daily", step.flag).prints(" in " + step.zone)
		}
	},
	"a long value is not repeated": func(t *testing.T, k runKeeper) {
		long := strings.Repeat("1,", 50_000)
		for _, flag := range []string{"--schedule=" + long, "--schedule=" + long + "x * * * *", "--schedule=" + long + "1 0 30 2 *", "--schedule=@" + long, "--schedule=TZ=" + long + " @daily", "--time-zone=" + long} {
			for _, p := range []*program{k.start("--schedule=@daily", flag, "--", "true"), start(t, k.env, "job", "set", k.lock, "--schedule=@daily", flag)} {
				if text := p.expect(exit.Usage).stderr.String(); len(text) > 1000 {
					t.Errorf("%.40s: got %d bytes: %.200s", flag, len(text), text)
				}
			}
		}
	},
	// The success replaced the time of the declaration with its key, which was older.
	"success in another zone": func(t *testing.T, k runKeeper) {
		daily, _ := farSchedule()
		k.jobCommand(0, "set", daily...).prints("never run", "occurs")
		k.start("--schedule", daily[1], "--time-zone", "Asia/Tokyo", "--no-wait", "--", "true").expect(0)
		k.jobCommand(0, "check")
	},
	"revoked grants stay held": func(t *testing.T, k runKeeper) {
		holder := k.start("--once-for", "k", "--ttl", "1h", "--", "sleep", "1000").runs("sleep")
		holder.signal(syscall.SIGSTOP)
		defer holder.signal(syscall.SIGKILL)
		old := k.get().Holders[0]
		k.lockCommand(exit.Failure, "revoke", "--token", "999999").says("nothing revoked", "to stop it")
		var revoked lockcmd.RevokedJSON
		noError(t, json.Unmarshal([]byte(k.lockCommand(0, "revoke", "--token", old.Grant, "-o", "json").stdout.String()), &revoked))
		k.lockCommand(0, "list").prints("held, revoked")
		k.start("--no-wait", "--", "true").expect(exit.Conflict)
		k.lockCommand(0, "revoke", "--token", old.Token, "--now")
		k.lockCommand(0, "get").prints(`"k" lost its lock`, "ended by an operator")
		next := k.start("--no-wait", "--", "sh", "-c", `printf %s "$HOLDFAST_TOKEN"`).expect(0).stdout.String()
		number := func(token string) uint64 { return testutil.Must(fence.ParseToken(token))(t).Number }
		if n := number(revoked.RevocationToken); n <= number(old.Token) || n >= number(next) {
			t.Errorf("the revocation token %d is not between %s and %s", n, old.Token, next)
		}
	},
	"holders learn of a revocation": func(t *testing.T, k runKeeper) {
		holder := k.start("--ttl", "15s", "--", "sleep", "1000").runs("sleep")
		k.lockCommand(0, "revoke", "--token", k.get().Holders[0].Grant)
		holder.expect(exit.Lost).says("revoked by", "@")
		k.start("--", "true").expect(0)
	},
	"maximum hold": func(t *testing.T, k runKeeper) {
		k.start("--max-hold", "1h", "--", "true").expect(0).quiet()
		k.start("--once-for", "k", "--ttl", "15s", "--max-hold", "2s", "--", "sleep", "1000").expect(exit.Lost).says("--max-hold")
		k.jobCommand(exit.Failure, "check", "-o", "json").prints(`"key":"k"`)
	},
}

// startDatabase starts PostgreSQL, and returns a keeper that has created the engine's tables in it.
func startDatabase(t *testing.T) (*pgtest.Cluster, runKeeper) {
	postgres := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { noError(t, postgres.Stop()) })
	k := runKeeper{t: t, env: []string{"HOLDFAST_ENGINE=" + postgres.TCP("postgres")}, lock: "first"}
	k.start("--once-for", "k", "--", "true").expect(0).says("created the tables", "keep the schema in your backups")
	return postgres, k
}

func TestOperatorOnAServerAndOnPostgreSQL(t *testing.T) {
	t.Parallel()
	_, database := startDatabase(t)
	for engine, env := range map[string][]string{"server": dev(t).on(), "postgres": database.env} {
		for name, test := range operatorCases {
			t.Run(engine+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, runKeeper{t: t, env: env, lock: name})
			})
		}
	}
}

// The first run made pg_dump fail, and the advised dump left out the runs.
func TestBackupRoleDumpsTheRuns(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	source, dump := postgres.Database(t), filepath.Join(t.TempDir(), "dump")
	k := runKeeper{t: t, env: []string{"HOLDFAST_ENGINE=" + source}, lock: "job"}
	testutil.Must(testutil.OpenDB(t, "pgx", source).Exec("CREATE ROLE backup_role; CREATE TABLE invoice (); GRANT SELECT ON invoice TO backup_role"))(t)
	k.start("--", "true").expect(0)
	k.start("--once-for", "k", "--", "false").expect(1).quiet()
	k.env = append(k.env, "DATABASE_URL="+source)
	k.start("--fence", "DATABASE_URL", "--allow-unused-fence", "--", "true").expect(0)
	for _, target := range []string{source, postgres.Database(t)} {
		const script = `pg_dump --role backup_role -Fc -f "$0" "$1"; pg_restore --clean --if-exists -e -d "$2" "$0"`
		if out, err := exec.CommandContext(t.Context(), "sh", "-ec", script, dump, source, target).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		k.env = []string{"HOLDFAST_ENGINE=" + target}
		k.start("--once-for", "k", "--", "true").expect(exit.Conflict)
		k.jobCommand(exit.Failure, "check").prints("1: k")
	}
}
