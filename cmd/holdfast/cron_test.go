//go:build integration

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/base/calendar"
	"holdfast/internal/base/platform/proctable"
	"holdfast/internal/base/sleep"
	"holdfast/internal/testkit/testutil"
)

// A cronJob is a daily job whose latest occurrence was a minute or two ago. These tests need not wait
// for its next one, because a replica catches up at once.
type cronJob struct {
	runKeeper
	schedule string
	latest   time.Time
}

func newCronJob(t *testing.T, env []string, name string) cronJob {
	at := time.Now().UTC().Add(-time.Minute).Truncate(time.Minute)
	return cronJob{runKeeper{t: t, env: env, lock: name}, fmt.Sprintf("%d %d * * *", at.Minute(), at.Hour()), at}
}

// prepare returns a replica that is yet to be started.
func (j cronJob) prepare(args ...string) *program {
	line := []string{"cron", j.lock, j.schedule, "--time-zone", "UTC", "--ttl", "5m"}
	return newProgram(j.t, j.env, with(line, args...)...)
}

func (j cronJob) replica(args ...string) *program { return j.prepare(args...).start() }

// crontabLine starts the latest occurrence as cron(8) would.
func (j cronJob) crontabLine(args ...string) *program {
	return j.start(with([]string{"--schedule", j.schedule, "--time-zone", "UTC"}, args...)...)
}

// missLatest gives the job a run of the day before yesterday.
func (j cronJob) missLatest() {
	at := j.latest.AddDate(0, 0, -2)
	order := cronlink.Order{Occurrence: calendar.Occurrence{At: at, Next: at.AddDate(0, 0, 1)}}
	link := testutil.Must(cronlink.New(order))(j.t)
	defer link.Close()
	p := newProgram(j.t, j.env, "run", j.lock, "--schedule", j.schedule, "--time-zone", "UTC",
		"--no-wait", "--"+cronlink.Flag, "--", "true")
	p.cmd.ExtraFiles = link.Inherited
	p.start().expect(0)
}

// stops checks that SIGTERM ends a replica with 0.
func (p *program) stops() *program {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	return p.expect(0)
}

const (
	cronIsUp   = "the next occurrence is at "
	cronLogged = "; the next is at "
)

var cronCases = map[string]func(t *testing.T, j cronJob){
	// A loop around run started last night's occurrence on its first deployment.
	"a first deployment runs nothing, but is expected": func(t *testing.T, j cronJob) {
		p := j.replica("--", "echo", "ran").says(cronIsUp + j.latest.AddDate(0, 0, 1).Format("2006-01-02 15:04 UTC")).stops()
		if p.stdout.String() != "" || strings.Contains(p.stderr.String(), "the occurrence of") {
			t.Errorf("stdout %q, stderr %q", p.stdout, p.stderr)
		}
		j.isDeclaredAs(j.schedule)
	},
	"three replicas catch up once": func(t *testing.T, j cronJob) {
		j.missLatest()
		const script = `echo "ran $HOLDFAST_OCCURRENCE"; if [ -e /proc/$$/fd/4 ]; then echo "with a pipe of cron"; fi`
		command := []string{"--", "sh", "-c", script}
		replicas := []*program{j.replica(command...), j.replica(command...), j.replica(command...)}
		eventually(t, "the run", func() bool {
			return slices.ContainsFunc(replicas, func(p *program) bool {
				return strings.Contains(p.stderr.String(), "succeeded here")
			})
		})
		output := ""
		for _, p := range replicas {
			output += p.says(cronIsUp).stops().stdout.String()
		}
		if want := "ran " + j.latest.Format(time.RFC3339) + "\n"; output != want {
			t.Errorf("got %q, want %q", output, want)
		}
		j.crontabLine(command...).expect(0).quiet()
		if restarted := j.replica(command...).says(cronIsUp).stops(); restarted.stdout.String() != "" {
			t.Errorf("a restart printed %q", restarted.stdout)
		}
	},
	"a restart with a new command awaits the old one": func(t *testing.T, j cronJob) {
		end := j.hold(0, "--schedule", j.schedule, "--time-zone", "UTC")
		p := j.replica("--", "false").says(cronIsUp)
		end().expect(0)
		p.says("succeeded elsewhere").stops()
		if l := j.get(); l.RunCount != 1 {
			t.Errorf("got %+v", l)
		}
	},
	"a failure is logged, and repeated only on request": func(t *testing.T, j cronJob) {
		j.missLatest()
		failing := j.replica("--", "sh", "-c", "exit 3").says("was passed over", "failed here with exit code 3", cronLogged)
		j.replica("--", "true").says(cronIsUp).stops()
		j.replica("--retry-failed", "--", "sh", "-c", "echo attempt $HOLDFAST_ATTEMPT").
			says("succeeded here").stops().prints("attempt 2")
		failing.stops()
	},
	"SIGTERM lets the command finish, and ends a wait": func(t *testing.T, j cronJob) {
		j.missLatest()
		dir := t.TempDir()
		end, output := filepath.Join(dir, "end"), filepath.Join(dir, "out")
		args := []string{"--output", output, "--", "bash", "-c", untilFile + "echo whole", "x", end}
		running := j.prepare(args...)
		running.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		running.start().runs("bash")
		waiting := j.replica(args...)
		eventually(t, "a waiting run", func() bool { return len(proctable.Children(waiting.PID())) == 1 })
		waiting.stops().says("was left to the other replicas")

		kill(-running.PID(), syscall.SIGTERM) // to its whole group, as from a terminal
		running.says("stopping once")
		create(t, end)
		running.expect(0).says("succeeded here")
		if got := readFile(output); got != "whole\n" {
			t.Errorf("the output is %q", got)
		}
	},
	"a second signal is forwarded": func(t *testing.T, j cronJob) {
		j.missLatest()
		p := j.replica("--let-finish", "--", "sleep", "1000").runs("sleep")
		p.signal(syscall.SIGTERM)
		p.says("stopping once")
		sleep.For(t.Context(), supervise.RepeatInterval)
		p.stops().says("failed here with exit code 143")
	},
	"a killed replica leaves no waiting run": func(t *testing.T, j cronJob) {
		end := j.hold(0, "--schedule", j.schedule, "--time-zone", "UTC")
		p := j.replica("--", "true")
		eventually(t, "a waiting run", func() bool { return len(proctable.Children(p.PID())) == 1 })
		child := proctable.Children(p.PID())[0]
		kill(p.PID(), syscall.SIGKILL)
		gone(t, child)
		end().expect(0)
	},
}

func TestCronOnAServerAndOnPostgreSQL(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	engines := map[string][]string{"server": dev(t).on(), "postgres": {"HOLDFAST_ENGINE=" + postgres.TCP("postgres")}}
	for engine, env := range engines {
		for name, test := range cronCases {
			t.Run(engine+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, newCronJob(t, env, name))
			})
		}
	}
}

// It also waits for a database that is down at its start, and passes on a password without showing it.
func TestIdleCronKeepsNoConnection(t *testing.T) {
	t.Parallel()
	postgres, _ := startDatabase(t)
	address := postgres.TCP("postgres")
	j := newCronJob(t, []string{"HOLDFAST_ENGINE=" + address}, "job")
	j.missLatest()
	noError(t, postgres.Shutdown())
	j.env = []string{"DATABASE_URL=" + address}
	end := filepath.Join(t.TempDir(), "end")
	p := j.replica("--engine", address+"?sslpassword=s3cr3t", "--fence", "DATABASE_URL", "--",
		"bash", "-c", `psql "$DATABASE_URL" -Xqc SELECT; touch "$1.used"; `+untilFile, "x", end)
	p.says("a gate could not be checked", "still trying")
	noError(t, postgres.Run())
	eventually(t, "the command", func() bool { _, err := os.Stat(end + ".used"); return err == nil })
	for _, pid := range append(proctable.Children(p.PID()), p.PID()) {
		line := readFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if strings.Contains(line, "s3cr3t") || !strings.Contains(line, "--engine") {
			t.Errorf("the process list shows %q", line)
		}
	}
	create(t, end)
	p.says("succeeded here")
	restarted := j.replica("--engine", address, "--fence", "DATABASE_URL", "--", "true").says(cronIsUp)

	db := testutil.OpenDB(t, "pgx", postgres.DSN("postgres"))
	db.SetMaxOpenConns(1)
	eventually(t, "the end of all other connections", func() bool {
		var clients int
		noError(t, db.QueryRow("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'").Scan(&clients))
		return clients == 1
	})
	restarted.stops()
	if strings.Contains(p.stops().stderr.String(), "s3cr3t") {
		t.Errorf("the log shows the password: %s", p.stderr)
	}
	run(t, exit.Failure, nil, "cron", "job", "@daily", "--engine", postgres.TCP("missing"), "--", "true").says("missing")
}

// As process 1, it inherits the command's daemons, and the orphans of whatever enters its namespace.
func TestCronAsInitReapsOrphansAndKeepsTheExitCode(t *testing.T) {
	t.Parallel()
	j := newCronJob(t, dev(t).on(), "job")
	j.missLatest()
	end := filepath.Join(t.TempDir(), "end")
	p := j.prepare("--", "bash", "-c", untilFile+"exit 7", "x", end)
	p.cmd.Path = "/usr/bin/env"
	p.cmd.Args = append(strings.Fields("env unshare --map-root-user --pid --kill-child --mount-proc"), p.cmd.Args...)
	p.start().runs("bash")
	pid := proctable.Children(p.PID())[0]
	leaveOrphans := func(remaining int) {
		enter := exec.Command("nsenter", "--target", fmt.Sprint(pid), "--user", "--preserve-credentials", "--pid",
			"sh", "-c", "sleep 0.1 & sleep 0.1 & sleep 0.1 &")
		if out, err := enter.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		eventually(t, "the end of the orphans", func() bool { return len(proctable.Children(pid)) == remaining })
	}
	leaveOrphans(1)
	create(t, end)
	p.says("failed here with exit code 7")
	leaveOrphans(0)
	kill(pid, syscall.SIGTERM)
	p.expect(0)
}

// A flag is normalized once, although two processes read it.
func TestCronPassesOnFlagsAsTheyWereGiven(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "$HOME")
	noError(t, os.Mkdir(dir, 0o700))
	j := newCronJob(t, append(dev(t).on(), "TARGET="+dir), "job")
	j.missLatest()
	p := j.replica("--label", "first", "--label", "-a b", "--output", "$TARGET/out", "--", "echo", "--wait", "--", "$x")
	p.says("succeeded here").stops()
	if got, l := readFile(filepath.Join(dir, "out")), j.get(); got != "--wait -- $x\n" || l.Runs[0].Label != "-a b" {
		t.Errorf("wrote %q as %+v", got, l.Runs[0])
	}
}

func TestJobsPageStartsCronInContainers(t *testing.T) {
	t.Parallel()
	lines := regexp.MustCompile(`command: (\[holdfast, cron.*)`).FindAllStringSubmatch(readFile(jobsPage), -1)
	if len(lines) != 2 {
		t.Fatalf("found %q, want a Compose service and a Deployment", lines)
	}
	r := newRecipeShell(t)
	for _, line := range lines {
		var args []string
		noError(t, yaml.Unmarshal([]byte(line[1]), &args))
		start(t, append(r.on(), "PATH="+r.bin), args[1:]...).says("0 2 * * * in Europe/Berlin", cronIsUp).stops()
	}
}

func TestCronRefusesMistakesAtOnce(t *testing.T) {
	t.Parallel()
	s, pipe := dev(t), filepath.Join(t.TempDir(), "pipe")
	noError(t, syscall.Mkfifo(pipe, 0o600))
	for _, c := range []struct {
		args string // _ is a space
		code int
		says string
	}{
		{"", exit.Usage, "no command"},
		{"a @daily", exit.Usage, "no command"},
		{"a @daily --", exit.Usage, "no command"},
		{"a -- true", exit.Usage, "expected a name and a schedule"},
		{"a 0_2_*_*_* df -h", exit.Usage, "holdfast cron a '0 2 * * *' -- df"},
		{"a @daily true", exit.Usage, "put '--' before the command"},
		{"a 0 2 * * * -- true", exit.Usage, "in quotes"},
		{"a 0_25_*_*_* -- true", exit.Usage, "not a valid hour"},
		{"a 0_2_30_2_* -- true", exit.Usage, "never occurs"},
		{"a _ -- true", exit.Usage, "want five fields"},
		{"a @reboot -- true", exit.Usage, "want @hourly"},
		{"a_ @daily -- true", exit.Usage, "white space"},
		{"a @daily --timezone UTC -- true", exit.Usage, "did you mean --time-zone"},
		{"a @daily --time-zone Mars/Olympus -- true", exit.Usage, "Mars/Olympus"},
		{"a @daily --ttl 5 -- true", exit.Usage, "--ttl"},
		{"a @daily --remember 1h -- true", exit.Usage, "ends before the next occurrence"},
		{"a @daily --wait 1m --no-wait -- true", exit.Usage, "cannot be combined"},
		{"a @daily --once-for k -- true", exit.Usage, "--once-for does not apply to cron"},
		{"a @daily --conflict-exit-code 0 -- true", exit.Usage, "does not apply to cron"},
		{"a @daily --fence UNSET -- true", exit.Usage, "--fence UNSET"},
		{"a @daily --arm floppy=a -- true", exit.Usage, "--arm floppy"},
		{"a @daily --output json -- true", exit.Usage, "needs the name of a file"},
		{"a @daily --output /no/such/directory/f -- true", exit.Failure, "--output"},
		{"a @daily --auth-token-file " + pipe + " -- true", exit.Usage, "names a pipe"},
		{"a @daily -- /no/such/command", exit.NotFound, "/no/such/command"},
		{"a @daily -- /etc/passwd", exit.NotExecutable, "no execute permission"},
	} {
		args := []string{"cron"}
		for arg := range strings.FieldsSeq(c.args) {
			if arg != pipe {
				arg = strings.ReplaceAll(arg, "_", " ")
			}
			args = append(args, arg)
		}
		run(t, c.code, s.on(), args...).says(c.says)
	}
	run(t, exit.Usage, nil, "cron", "a", "@daily", "--engine", "redis://127.0.0.1:1", "--", "true").
		says("server or PostgreSQL")
	run(t, exit.Usage, s.on(), "run", "a", "--"+cronlink.Flag, "--", "true").says("only for the runs")
	run(t, 0, nil, "cron", "a", "@daily", "--help").prints("holdfast cron NAME SCHEDULE")
}
