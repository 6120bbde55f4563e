package jobcmd

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
	"holdfast/internal/base/calendar"
	"holdfast/internal/base/input"
	"holdfast/internal/base/jobtime"
)

const setHelp = `Declares when the job NAME must succeed. NAME is the lock of its runs, which need
--schedule or --once-for. Holdfast does not start the job. It is overdue when an
occurrence's grace has passed, and no run that began since then has succeeded.

With --grace auto, a run must start within an hour, and succeed within an hour after
the next occurrence. 'run --schedule' declares a job in that way. It also
makes such a declaration follow an edited crontab line, unless it has --failures.

--failures per-key reports a failed key until that key succeeds, as billing dates
need. With until-success, any later success ends the report. The default is
until-success for runs with --schedule, and per-key for runs with --once-for.

Where cron and Kubernetes differ, only the runs that both start are expected. So a
time that summer time skips is left out, and '0 0 */2 * 1' means odd-dated Mondays.

Setting a job again replaces all its settings but its time zone. An overdue job
stays overdue. Only operators may do this, and 'holdfast audit' shows it.

`

// graceFlag is a duration, or "auto".
type graceFlag struct {
	pflag.Value
	automatic *bool
}

// Set implements [pflag.Value].
func (f graceFlag) Set(text string) error {
	if *f.automatic = strings.EqualFold(input.Clean(text), "auto"); *f.automatic {
		text = "0s"
	}
	return f.Value.Set(text)
}

type setJSON struct {
	render.JobJSON
	Occurrences []time.Time `json:"occurrences,omitempty"`
}

func setCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME (--schedule CRON | --every DURATION)",
		Short: "Declare a job's schedule",
		Long:  setHelp + exit.Help,
		Example: `  holdfast job set billing --schedule '0 2 * * 1-5' --time-zone Europe/Berlin --grace 4h
  holdfast job set sync --every 26h`,
		Args: flags.ExactArgs("NAME"),
	}
	var s cluster.Schedule
	fs := cmd.Flags()
	expressions := fs.StringArray("schedule", nil, "five `CRON` fields in quotes, or a name such as @daily; may be repeated")
	fs.StringVar(&s.TimeZone, "time-zone", "", "the scheduler's time `zone`, such as Europe/Berlin (default: the job's present one, or UTC)")
	fs.Var(flags.Duration(&s.Every, time.Second, jobtime.MaxPeriod), "every", "the longest time between two successes, for a job without a calendar")
	fs.Var(graceFlag{flags.Duration(&s.Grace, 0, jobtime.MaxPeriod), &s.AutomaticGrace}, "grace", "how long after it is due a run may succeed, or auto (default 1h; with --every, 0)")
	fs.Var(flags.Choice(&s.Failures, "per-key", "until-success"), "failures", "for how long a failed key is reported")
	check := func(args []string) error {
		s.Cron, s.TimeZone = strings.Join(*expressions, calendar.Separator), input.Clean(s.TimeZone)
		switch {
		case fs.Changed("schedule") == fs.Changed("every"):
			return exit.Usagef("give either --schedule, such as '0 2 * * *', or --every, such as 26h")
		case fs.Changed("time-zone") && (s.TimeZone == "" || s.Every > 0):
			return exit.Usagef("--time-zone needs --schedule, and a name such as Europe/Berlin")
		case !utf8.ValidString(s.Cron) || !utf8.ValidString(s.TimeZone):
			return exit.Usagef("--schedule and --time-zone must be UTF-8")
		}
		return flags.CheckLockName(args[0])
	}
	return operate(cmd, check, func(c backend.Operator, args []string) (string, any, error) {
		if s.Every == 0 && !fs.Changed("grace") {
			s.Grace = time.Hour
		}
		if s.Cron != "" && s.TimeZone == "" && !strings.Contains(s.Cron, "TZ=") {
			zone, err := declaredZone(cmd.Context(), c, args[0])
			if err != nil {
				return "", nil, err
			}
			if zone != "" && zone != "UTC" {
				fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: warning: job %q keeps its time zone %s; to change it, pass --time-zone\n", args[0], output.Printable(zone))
			}
			s.TimeZone = zone
		}
		job, occurrences, err := c.SetJob(cmd.Context(), args[0], s, remote.OperatorName())
		if err != nil {
			return "", nil, err
		}
		var text strings.Builder
		p := &output.Page{W: &text}
		p.Line("job", output.Quote(job.Name))
		render.PrintJob(p, job)
		for _, t := range occurrences {
			p.Line("occurs", render.DueTime(t))
		}
		return strings.TrimSuffix(text.String(), "\n"), setJSON{render.ToJobJSON(job), occurrences}, nil
	})
}

// declaredZone returns the time zone of a job's schedule, or "" if it has none.
func declaredZone(ctx context.Context, c backend.Operator, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	for job, err := range c.Jobs(ctx, cluster.JobFilter{Name: name}) {
		if err != nil {
			return "", err
		}
		if job.Schedule != nil {
			return job.Schedule.TimeZone, nil
		}
	}
	return "", nil
}
