// Package topcmd implements "holdfast top".
package topcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

type options struct {
	prefix   string
	sort     string
	interval time.Duration
	limit    int
	format   string // "" if it was not asked for
}

const topHelp = `Shows a live view of locks, holders, queues, sessions and cluster members. It
refreshes on events, at most twice a second, and otherwise every --interval.

  1 2 3, tab    locks, sessions, members
  up, down, page up, page down, home, end
  enter         details of the selected lock or session
  s             sort by name, waiters or age
  /             filter locks, and their sessions, by name prefix
  q             quit

When sorted by name, only the visible rows are fetched. Other orders use the first
10,000 locks or sessions, and show a notice if there are more; use a prefix to
narrow the list. Rates cover the last ten seconds. NO_COLOR is respected.

If standard output is not a terminal, or is a dumb terminal, top prints one text
snapshot. -o json prints one object.`

// New returns the top command.
func New() *cobra.Command {
	f := options{sort: byName.String(), interval: 2 * time.Second, limit: 1000}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show a live view of locks, waiters, sessions and members",
		Long:  topHelp + "\n\n" + exit.HelpFor("") + "\n  128+1    the terminal was closed",
		Args:  flags.ExactArgs(),
	}
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "only locks that begin with `PREFIX`")
	cmd.Flags().Var(flags.Choice(&f.sort, byName.String(), byWaits.String(), byAge.String()), "sort", "initial sort order")
	cmd.Flags().Var(flags.Duration(&f.interval, 500*time.Millisecond, time.Hour), "interval", "refresh interval when there are no events")
	cmd.Flags().Var(flags.Int(&f.limit, 1, 100_000), "limit", "maximum number of locks, and of sessions, when printing once")
	cmd.Flags().VarP(flags.Choice(&f.format, flags.FormatText, flags.FormatJSON), "output", "o", "print once, in this format")
	remote.AddServerFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if f.prefix != "" {
			if err := flags.CheckLockName(f.prefix); err != nil {
				return err
			}
		}
		if f.format == "" {
			if t := openTerminal(cmd.OutOrStdout()); t != nil {
				return runLive(cmd, &f, t)
			}
		}
		return remote.WithClient(cmd, func(client *cluster.Client) error {
			return printOnce(cmd, client, &f)
		})
	}
	return cmd
}

// A Snapshot is the output of top -o json. Its lists are read at different times.
type Snapshot struct {
	Time              string               `json:"time"`
	Server            serverJSON           `json:"server"`
	Members           []render.MemberJSON  `json:"members"`
	Locks             []render.LockJSON    `json:"locks"`
	LocksTruncated    bool                 `json:"locks_truncated"` // there are more than --limit
	Sessions          []render.SessionJSON `json:"sessions"`
	SessionsTruncated bool                 `json:"sessions_truncated"`
}

type serverJSON struct {
	Address      string `json:"address"`
	Version      string `json:"version"`
	Domain       string `json:"domain"`
	Incarnation  string `json:"incarnation"`
	NodeID       string `json:"node_id"`
	Role         string `json:"role"`
	LeaderID     string `json:"leader_id"` // "" if not known
	Term         string `json:"term"`
	AppliedIndex string `json:"applied_index"`
	Revision     string `json:"revision"`
	Epoch        uint32 `json:"epoch"`
	LastNumber   string `json:"last_number"`
	ClockMS      int64  `json:"clock_ms"` // of the log
	Ready        bool   `json:"ready"`
	NotReady     string `json:"not_ready,omitempty"`
	Sessions     uint64 `json:"sessions"`
	Locks        uint64 `json:"locks"`
}

func toServerJSON(s *cluster.Status) serverJSON {
	out := serverJSON{
		Address: s.Server, Version: s.Version, Domain: s.Domain.String(), Incarnation: s.Incarnation,
		NodeID: output.MemberID(s.NodeID), Role: s.Role, Term: output.Number(s.Term),
		AppliedIndex: output.Number(s.AppliedIndex), Revision: output.Number(s.Revision), Epoch: s.Epoch,
		LastNumber: output.Number(s.LastNumber), ClockMS: output.Millis(s.Clock), Ready: s.Ready, NotReady: s.NotReady,
		Sessions: s.Sessions, Locks: s.Locks,
	}
	if s.LeaderID != 0 {
		out.LeaderID = output.MemberID(s.LeaderID)
	}
	return out
}

func membersJSON(seen *cluster.ClusterStatus) []render.MemberJSON {
	out := []render.MemberJSON{}
	for _, m := range seen.Members {
		j := render.ToMemberJSON(m, seen.LeaderID)
		if m.ID == seen.NodeID {
			j.Ready, j.Why, j.AppliedIndex, j.Release = new(seen.Ready), seen.NotReady, output.Number(seen.Applied), seen.Version
		}
		out = append(out, j)
	}
	return out
}

// memberRow returns a member's cells, in the order of memberColumns.
func memberRow(seen *cluster.ClusterStatus, m *cluster.Member) []string {
	state, log, behind := "", "", ""
	switch {
	case m.ID == seen.NodeID && !seen.Ready:
		state = "not ready: " + seen.NotReady
	case m.ID == seen.NodeID:
		state = "ready"
	case m.Known && m.ReceivesSnapshot:
		state = "receiving a snapshot"
	case m.Known && !m.Reached:
		state = "NOT REACHED by the leader"
	case m.Known:
		state = "reached"
	default:
		state = "unknown: no leader"
	}
	switch {
	case m.ID == seen.NodeID:
		log, behind = output.Number(seen.Applied), output.Number(render.LogEnd(seen)-min(max(seen.Applied, m.Match), render.LogEnd(seen)))
	case m.Known:
		log, behind = output.Number(m.Match), output.Number(render.LogEnd(seen)-m.Match)
	}
	return []string{render.MemberName(*m), render.MemberRole(*m, seen.LeaderID), state, log, behind, m.ClientAddr, m.PeerAddr}
}

func printOnce(cmd *cobra.Command, client *cluster.Client, f *options) error {
	servers, err := remote.Servers(cmd)
	if err != nil {
		return err
	}
	status, err := client.Status(cmd.Context())
	if err != nil {
		return err
	}
	o := cluster.ListOptions{PageSize: topPageSize, AllowStale: !status.Ready}
	seen, err := members(cmd.Context(), client, func(ctx context.Context, address string) (*cluster.ClusterStatus, error) {
		return remote.ServerStatus(cmd, ctx, address, cluster.ClusterStatusOptions{})
	})
	if err != nil {
		return err
	}
	locks, moreLocks, err := firstLocks(cmd.Context(), client, f, o)
	if err != nil {
		return err
	}
	sessions, moreSessions, err := firstSessions(cmd.Context(), client, f, o)
	if err != nil {
		return err
	}
	if f.format != flags.FormatJSON {
		return printTop(cmd.OutOrStdout(), status, seen, locks, sessions, moreLocks, moreSessions)
	}
	p := Snapshot{
		Time: time.Now().Format(time.RFC3339Nano), Server: toServerJSON(status), Members: membersJSON(seen),
		Locks: []render.LockJSON{}, LocksTruncated: moreLocks, Sessions: []render.SessionJSON{}, SessionsTruncated: moreSessions,
	}
	for _, l := range locks {
		p.Locks = append(p.Locks, render.ToLockJSON(l, servers))
	}
	for _, s := range sessions {
		p.Sessions = append(p.Sessions, render.ToSessionJSON(s))
	}
	return output.JSON(cmd.OutOrStdout(), p)
}

// firstLocks reads the first locks with their queues, and reports whether more exist.
func firstLocks(ctx context.Context, client *cluster.Client, f *options, o cluster.ListOptions) (locks []*cluster.Lock, more bool, err error) {
	if f.sort == byName.String() {
		for l, err := range client.List(ctx, f.prefix, o) {
			if err != nil {
				return nil, false, err
			}
			if len(locks) == f.limit {
				more = true
				break
			}
			locks = append(locks, l)
		}
	} else {
		a := response{query: query{sort: sortNamed(f.sort), prefix: f.prefix, rows: f.limit}}
		if err := a.readLocks(ctx, client, o); err != nil {
			return nil, false, err
		}
		locks = a.locks[:min(len(a.locks), f.limit)]
		more = a.partly || len(locks) < a.scanned
	}
	return locks, more, addQueues(ctx, client, locks, o.AllowStale)
}

// queueReaders is how many queues are asked for at a time.
const queueReaders = 8

// addQueues fetches the queues of locks with waiters, skipping those freed meanwhile.
func addQueues(ctx context.Context, client *cluster.Client, locks []*cluster.Lock, stale bool) error {
	var readers sync.WaitGroup
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	turns := make(chan struct{}, queueReaders)
	for i, l := range locks {
		if l.Waiters == 0 {
			continue
		}
		turns <- struct{}{}
		readers.Go(func() {
			defer func() { <-turns }()
			got, err := client.Get(ctx, l.Name, cluster.GetOptions{QueueLimit: topPageSize, AllowStale: stale})
			switch {
			case err == nil:
				locks[i] = got
			case !remote.IsNotFound(err):
				cancel(err)
			}
		})
	}
	readers.Wait()
	return context.Cause(ctx)
}

func sortNamed(name string) sortOrder {
	for s := range sortCount {
		if s.String() == name {
			return s
		}
	}
	return byName
}

func firstSessions(ctx context.Context, client *cluster.Client, f *options, o cluster.ListOptions) (sessions []*cluster.Session, more bool, err error) {
	for s, err := range client.Sessions(ctx, o) {
		if err != nil {
			return nil, false, err
		}
		if !touches(s, f.prefix) {
			continue
		}
		if len(sessions) == f.limit {
			return sessions, true, nil
		}
		sessions = append(sessions, s)
	}
	return sessions, false, nil
}

func printTop(w io.Writer, s *cluster.Status, seen *cluster.ClusterStatus, locks []*cluster.Lock, sessions []*cluster.Session, moreLocks, moreSessions bool) error {
	state := "ready"
	if !s.Ready {
		state = "not ready: " + output.Printable(s.NotReady)
	}
	if _, err := fmt.Fprintf(w, "server %s, %s, %s, term %d, applied %d, revision %d, %d sessions, %d locks in the whole cluster\n\n",
		s.Server, output.Printable(s.Role), state, s.Term, s.AppliedIndex, s.Revision, s.Sessions, s.Locks); err != nil {
		return err
	}
	var rows [][]string
	for _, l := range locks {
		rows = append(rows, append(render.LockRow(l), waitersText(l)))
	}
	if err := render.Table(w, []string{"LOCK", "STATE", "GRANT", render.IdentityColumn, "HOLDER", "HELD", "RENEWED", "WAITERS", "FIRST WAITER"}, rows); err != nil {
		return err
	}
	if err := moreText(w, moreLocks, "locks"); err != nil {
		return err
	}
	rows = nil
	for _, s := range sessions {
		rows = append(rows, []string{output.Number(s.ID), s.Identity, output.HolderText(s.Label, s.Host, ""), sessionState(s), output.Duration(s.TTLLeft), output.Ago(s.LastHeard), output.Duration(s.Age), render.LockNames(s.Holds), render.LockNames(s.WaitsFor)})
	}
	fmt.Fprintln(w)
	if err := render.Table(w, []string{"SESSION", render.IdentityColumn, "CLIENT", "STATE", "TTL LEFT", "RENEWED", "AGE", "HOLDS", "WAITS FOR"}, rows); err != nil {
		return err
	}
	if err := moreText(w, moreSessions, "sessions"); err != nil {
		return err
	}
	rows = nil
	for _, m := range slices.SortedFunc(slices.Values(seen.Members), render.CompareMembers) {
		rows = append(rows, memberRow(seen, &m))
	}
	fmt.Fprintln(w)
	return output.Table(w, []string{"MEMBER", "ROLE", "STATE", "LOG", "BEHIND", "CLIENTS", "PEERS"}, rows)
}

func moreText(w io.Writer, more bool, what string) error {
	if !more {
		return nil
	}
	_, err := fmt.Fprintf(w, "… and more %s: raise --limit, or narrow it with --prefix\n", what)
	return err
}

// waitersText names the head of a queue.
func waitersText(l *cluster.Lock) string {
	if len(l.Queue) == 0 {
		return ""
	}
	q := l.Queue[0]
	return render.WaiterName(q) + " for " + output.Duration(q.Waited)
}

func sessionState(s *cluster.Session) string {
	state := "detached"
	if s.Attached {
		state = "attached"
	}
	if s.Suspected {
		state += ", silent"
	}
	return state
}
