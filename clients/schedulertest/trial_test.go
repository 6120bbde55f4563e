//go:build integration

package schedulertest

import (
	"os"
	"strings"
	"testing"
	"time"

	"holdfast/internal/harness/proc"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// startLine starts what a crontab line for the same job would.
func (f *fleet) startLine(t *testing.T, binary string) {
	p := &proc.Program{Env: f.env, Args: []string{
		binary, "run", "billing", "--schedule", "* * * * *", "--time-zone", "Europe/Berlin", "--", "sh", "-c", `echo billing "$HOLDFAST_OCCURRENCE" by the command`,
	}}
	testutil.Check(t, p.Start())
	t.Cleanup(p.Kill)
	f.programs = append(f.programs, p)
}

func (f *fleet) output() string {
	var all strings.Builder
	for _, p := range f.programs {
		all.WriteString(p.Output())
	}
	return all.String()
}

// check returns the output of "job check", and whether it has found the job healthy.
func (f *fleet) check(binary string) (output string, isHealthy bool) {
	p := &proc.Program{Args: []string{binary, "job", "check"}, Env: f.env}
	err := p.Run()
	return p.Output(), err == nil
}

func TestReplicasRunEachTickOnce(t *testing.T) {
	binary := testbin.Holdfast(t)
	fleets := []*fleet{startGocron(t), startNodeCron(t), startAPScheduler(t), startCelery(t)}

	// The replicas have the first tick to themselves, and so declare the job. The command starts
	// together with them at the second tick, and before them at the third.
	first := time.Now().Add(70 * time.Second).Truncate(time.Minute)
	ticks := []time.Time{first, first.Add(time.Minute), first.Add(2 * time.Minute)}
	<-time.After(time.Until(first.Add(45 * time.Second)))
	for _, f := range fleets {
		if output, isHealthy := f.check(binary); !isHealthy {
			t.Errorf("%s, while it runs: %s", f.name, output)
		}
	}
	for _, start := range []time.Time{ticks[1], ticks[2].Add(-4 * time.Second)} {
		<-time.After(time.Until(start))
		for _, f := range fleets {
			f.startLine(t, binary)
		}
	}

	<-time.After(time.Until(ticks[2].Add(45 * time.Second)))
	for _, f := range fleets {
		for _, p := range f.programs {
			p.Kill()
		}
		output := f.output()
		for _, tick := range ticks {
			if n := strings.Count(output, "billing "+tick.UTC().Format("2006-01-02T15:04")); n != 1 {
				t.Errorf("%s has run the tick of %v %d times:\n%s", f.name, tick, n, output)
			}
		}
		t.Logf("%s: the command has run %d of the ticks", f.name, strings.Count(output, "by the command"))
	}

	// The next tick is missed, and has a minute's grace.
	<-time.After(time.Until(ticks[2].Add(2 * time.Minute)))
	for _, f := range fleets {
		testwait.Until(t, f.name+" is overdue", func() bool {
			output, isHealthy := f.check(binary)
			return !isHealthy && strings.Contains(output, "overdue") && strings.Contains(output, "* * * * * in Europe/Berlin")
		})
	}
}
