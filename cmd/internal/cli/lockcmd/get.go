package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/cmd/internal/cli/tty"
	"holdfast/engine/cluster"
)

// queuePlaces is how much of a queue lock get shows.
const queuePlaces = 1000

func lockGetCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get NAME",
		Short: "Show a lock's holders, waiters, value and runs",
		Long: `Shows each holder of a lock with its grant number, token, last renewal and the
command that revokes it, followed by the queue. For a lock closed by --once-per
it shows who closed it and the command that reopens it. For a job it shows the
schedule, the failed keys and the runs, newest first. On PostgreSQL it also shows
when and where a ShedLock job last ran. A lock that is free, open, and has no
value, runs or schedule does not exist: exit code 66.

The lock's losses, failed runs and holds of 10s or more are remembered even if it
is free now. They go to standard error, with the time to which that record
reaches back.

` + exit.Help,
		Args: flags.ExactArgs("NAME"),
	}
	format := flags.AddOutput(cmd)
	backend.AddDatabaseFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := flags.CheckLockName(args[0]); err != nil {
			return err
		}
		return backend.CallOperator(cmd, func(ctx context.Context, client backend.Operator) error {
			return getLock(ctx, cmd, client, args[0], *format)
		})
	}
	return cmd
}

// getLock prints a lock and its past. The past goes to standard error, because scripts search
// the output for a host's name to learn whether it holds the lock.
func getLock(ctx context.Context, cmd *cobra.Command, client backend.Operator, name, format string) error {
	l, job, err := getWithJob(ctx, client, name)
	if remote.IsNotFound(err) {
		return missingLock(name, job, readPast(ctx, client, name))
	}
	if err != nil {
		return err
	}
	if err := showLock(cmd.OutOrStdout(), format, l, job, client.Address); err != nil {
		return err
	}
	// A script may parse both streams as JSON, and cron mails whatever a command prints.
	stderr := cmd.ErrOrStderr()
	file, isFile := stderr.(*os.File)
	forPerson := isFile && tty.IsTerminal(int(file.Fd()))
	if format == flags.FormatJSON && !forPerson {
		return nil
	}
	if p := readPast(ctx, client, name); p.hasRecords || (forPerson && p.text != "") {
		fmt.Fprintln(stderr, p.text)
	}
	return nil
}

// missingLock returns the error for a lock that does not exist. job may be nil.
func missingLock(name string, job *cluster.Job, p past) error {
	text := fmt.Sprintf("no lock %q: it has no holder, waiter, value or run", name)
	if job != nil && job.LastRun != nil {
		text = fmt.Sprintf("lock %q has no runs: %s; see 'holdfast job list'", name, render.RunText(*job.LastRun))
	}
	if p.text != "" {
		text += "\n" + p.text
	}
	return exit.WithCode(exit.Missing, errors.New(text))
}

// showLock prints a lock in a format. job may be nil.
func showLock(w io.Writer, format string, l *cluster.Lock, job *cluster.Job, servers string) error {
	if format != flags.FormatJSON {
		return printLock(w, l, job, servers)
	}
	out := render.ToLockJSON(l, servers)
	if job != nil {
		out.Job = new(render.ToJobJSON(job))
	}
	return output.JSON(w, out)
}

// getWithJob reads a lock, and its job if it is one. A declared job is found even without runs.
func getWithJob(ctx context.Context, client backend.Operator, name string) (*cluster.Lock, *cluster.Job, error) {
	l, lockErr := client.Get(ctx, name, cluster.GetOptions{QueueLimit: queuePlaces})
	if remote.IsNotFound(lockErr) {
		l = &cluster.Lock{Name: name}
	} else if lockErr != nil {
		return nil, nil, lockErr
	}
	for job, err := range client.Jobs(ctx, cluster.JobFilter{Name: name}) {
		if err == nil && job.Schedule == nil {
			return l, job, lockErr
		}
		return l, job, err
	}
	return l, nil, lockErr
}

// printLock shows a lock to a person.
func printLock(w io.Writer, l *cluster.Lock, job *cluster.Job, servers string) error {
	p := &output.Page{W: w}
	p.Line("lock", output.Quote(l.Name))
	if l.Limit > 1 {
		p.Line("permits", fmt.Sprintf("%d of %d in use", len(l.Holders), l.Limit))
	}
	if l.Sealed {
		p.Line("sealed", "a shared holder was revoked, or the engine's database has had a restart or a VACUUM FULL: "+
			"new requests wait until all current holders have released the lock")
	}
	if l.Closed {
		// A change of leader can prolong a closing.
		opensAt := time.Now().Add(l.OpensIn).Format(time.DateTime)
		p.Line("closed", fmt.Sprintf("by %s, opens in %s, at about %s", l.ClosedCause, output.Duration(l.OpensIn), opensAt))
	}
	if reopen := render.ReopenCommand(l, servers); reopen != "" {
		closer := "not recorded by the release that closed it"
		if by := l.ClosedBy; by != nil {
			closer = fmt.Sprintf("%s, session %d", output.HolderName(by.Label, by.Host, by.SessionID), by.SessionID)
		}
		p.Line("  closed by", closer)
		p.Line("  to reopen", reopen)
	}
	if l.HasValue {
		p.Line("value", output.Value(l.Value))
	}
	if len(l.Holders) == 0 {
		p.Line("held by", "nobody")
	}
	for _, h := range l.Holders {
		printHolder(p, l.Name, h, servers)
	}
	p.Line("waiting", output.Number(uint64(l.Waiters)))
	for _, q := range l.Queue {
		mode := ""
		if q.Shared {
			mode = ", shared"
		}
		if q.OnceFor != "" {
			mode = fmt.Sprintf(", key %q", q.OnceFor)
		}
		text := render.WaiterName(q)
		if q.SessionID != 0 { // a database has no session numbers
			text += fmt.Sprintf(", session %d", q.SessionID)
		}
		text += ", for " + output.Duration(q.Waited) + kindNotes[q.Kind]
		p.Line(fmt.Sprintf("  place %d", q.Place), text+mode)
	}
	if rest := l.Waiters - len(l.Queue); rest > 0 && len(l.Queue) > 0 {
		p.Line("  …", fmt.Sprintf("and %d more", rest))
	}
	if h := l.LastHold; h != nil {
		p.Line("last run", fmt.Sprintf("%s, from %s for %s; ended %s ago", output.HolderText(h.Label, h.Host, "a client"),
			h.Since.Local().Format(time.DateTime), output.Duration(h.Ended.Sub(h.Since)), output.Duration(h.Ago)))
	}
	if job != nil {
		render.PrintJob(p, job)
	}
	printRuns(p, l)
	return p.Err
}

// kindNotes explain the holds and waits that are meant to last.
var kindNotes = map[string]string{
	cluster.KindCandidate: ", as a candidate",
	cluster.KindStandby:   ", as a standby",
	cluster.KindMinimum:   ", as a job's minimum hold",
}

func printHolder(p *output.Page, name string, h cluster.Holder, servers string) {
	mode := "exclusive"
	if h.Shared {
		mode = "shared"
	}
	p.Line("held by", output.HolderName(h.Label, h.Host, h.SessionID)+", "+mode+kindNotes[h.Kind])
	if h.Overdue {
		p.Line("  overdue", "the job has outlasted its lockAtMostFor, and keeps its lock while it runs")
	}
	if h.Identity != "" {
		p.Line("  identity", output.Printable(h.Identity))
	}
	p.Line("  label", output.Printable(h.Label))
	p.Line("  host", output.Printable(h.Host))
	if h.SessionID != 0 {
		p.Line("  session", output.Number(h.SessionID))
	}
	p.Line("  grant", output.Number(h.Grant))
	p.Line("  token", h.Token.String())
	p.Line("  since", fmt.Sprintf("%s (%s)", render.Since(h).Format(time.DateTime), output.Duration(h.Held)))
	p.Line("  last renewal", fmt.Sprintf("%s; lease good for %s", output.Ago(h.LastHeard), output.Duration(h.TTLLeft)))
	if h.Revoked {
		by := ""
		if h.RevokeBy != "" { // a maximum hold names nobody
			by = ", by " + output.Printable(h.RevokeBy)
		}
		p.Line("  revoked", fmt.Sprintf("%s%s: released when the holder stops or its lease expires", h.RevokeWhy, by))
	}
	p.Line("  to stop it", render.FreeCommand(name, h.Grant, servers))
	p.Line("  to free it", render.FreeCommand(name, h.Grant, servers, "--now"))
	p.Line("  caution", "--now does not wait for the holder to stop; use it for an abandoned hold")
}
