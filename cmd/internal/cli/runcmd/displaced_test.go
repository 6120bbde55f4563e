package runcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/acquisition"
	"holdfast/cmd/internal/cli/cronlink"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/engine/cluster"
)

const midnight = "--schedule=@daily --time-zone=UTC"

// skip makes a start meet a run of its occurrence that has succeeded on a host.
func (w *world) skip(host, flags string, code int, says string) string {
	w.Helper()
	w.steps = nil
	w.refusals = []error{used(&cluster.Run{
		Key: "2000-01-01T00:00:00Z", Outcome: cluster.RunSucceeded, Host: host, Grant: 7, Schedule: "TZ=UTC @daily",
		StartedAgo: w.elapsed(), EndedAgo: w.elapsed(),
	})}
	return w.run(flags, code, says)
}

// Neither command had run on this host, so the service could not tell that one was lost.
func TestTwoCommandsThatBothSkip(t *testing.T) {
	for name, c := range map[string]struct {
		after, uptime time.Duration
		host, command string
		code          int
		says, steps   string
	}{
		"the same command":  {0, 0, "here", "work", 0, "", ""},
		"another command":   {5 * time.Minute, 0, "here", "other", exit.Conflict, "another command", " report"},
		"on another host":   {0, 0, "there", "other", 0, "", ""},
		"a later start":     {6 * time.Minute, 0, "here", "other", 0, "was skipped", ""},
		"after a boot":      {time.Hour, time.Minute, "here", "other", 0, "", ""},
		"long after a boot": {time.Hour, 30 * time.Minute, "here", "other", 0, "was skipped", ""},
	} {
		inWorld(t, name, func(w *world) {
			w.skip("elsewhere", midnight, 0, "")
			w.host.Sleep(w.Context(), c.after)
			w.host.Name = c.host
			w.host.Uptime = c.uptime
			w.command = c.command
			if output := w.skip("elsewhere", midnight, c.code, c.says); c.code == 0 && strings.Contains(output, "\n") {
				w.Errorf("want at most one line: %q", output)
			}
			w.took("acquire" + c.steps)
		})
	}
}

func TestOneCommandInTwoDirectories(t *testing.T) {
	inWorld(t, "under cron", func(w *world) {
		w.skip("elsewhere", midnight, 0, "")
		w.Chdir(w.TempDir())
		// The message spoke of another command, and its advice ran the job twice.
		output := w.skip("elsewhere", midnight, exit.Conflict, "the same command in another directory")
		if !strings.Contains(output, "copies of one job must start alike") {
			w.Errorf("got %q", output)
		}
		w.host.AtTerminal = true
		w.skip("elsewhere", midnight, 0, "has already run")
	})
	// The person's directory was compared with cron's, whose start then failed.
	inWorld(t, "a person starts it first", func(w *world) {
		w.host.AtTerminal = true
		w.skip("elsewhere", midnight, 0, "has already run")
		w.Chdir(w.TempDir())
		w.host.AtTerminal = false
		w.skip("elsewhere", midnight, 0, "")
		w.command = "other"
		w.skip("elsewhere", midnight, exit.Conflict, "another command")
	})
}

// A program writes no entry, and neither does a host without room for one.
func TestAnotherScheduleWithoutAnEntry(t *testing.T) {
	inWorld(t, "no log", func(w *world) {
		const hourly = "--schedule=@hourly --time-zone=UTC"
		w.starts = acquisition.StartLog(filepath.Join(w.TempDir(), "missing"))
		w.skip("here", midnight, 0, "")
		w.skip("here", hourly, exit.Conflict, "another schedule")
	})
}

// Each container has a host name of its own, so two jobs with one name passed for copies.
func TestAnotherScheduleOnAnotherHost(t *testing.T) {
	for flags, isOtherWork := range map[string]bool{
		"--schedule=@hourly --time-zone=UTC":                    true,
		"--schedule=@daily --schedule=@weekly --time-zone=UTC":  true,
		"--schedule=0_0_*_*_* --time-zone=UTC":                  false,
		"--schedule=@daily --time-zone=Europe/London --no-wait": false,
	} {
		inWorld(t, flags, func(w *world) {
			if isOtherWork {
				w.skip("elsewhere", flags, exit.Conflict, "another schedule (TZ=UTC @daily, not TZ=UTC @")
				w.took("acquire report")
			} else {
				w.skip("elsewhere", flags, 0, "")
				w.took("acquire")
			}
		})
	}
	inWorld(t, "cron starts late", func(w *world) {
		w.order = new(cronlink.Order)
		w.host.Sleep(w.Context(), 30*time.Minute)
		w.skip("elsewhere", "--schedule=@hourly --time-zone=UTC", exit.Conflict, "another schedule")
		w.took("acquire report")
	})
}

func TestStartLogKeepsOneUnreadableEntryForAJob(t *testing.T) {
	inWorld(t, "three days", func(w *world) {
		w.command = "s3cret"
		for range 3 {
			w.run(midnight, 0, "")
			w.host.Sleep(w.Context(), 24*time.Hour)
		}
		files, _ := filepath.Glob(string(w.starts) + "/*")
		if len(files) != 1 {
			w.Fatalf("got %q", files)
		}
		text, _ := os.ReadFile(files[0])
		if info, err := os.Stat(files[0]); err != nil || info.Mode() != 0o600 || strings.Contains(string(text), "s3cret") {
			w.Errorf("got %v, %v and %q", info, err, text)
		}
	})
}
