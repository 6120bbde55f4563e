// Package render converts locks, sessions, members and events to their JSON and
// text forms.
package render

import (
	"strconv"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/engine/cluster"
	"holdfast/internal/base/input/pgaddr"
)

// The JSON of the read commands. Field names are stable: scripts depend on
// them. 64-bit numbers and tokens are strings, durations are milliseconds with
// the unit in the name, a value is base64.

// LockJSON is the JSON form of a lock.
type LockJSON struct {
	Name           string        `json:"name"`
	Holders        []HolderJSON  `json:"holders"`
	Waiters        int           `json:"waiters"`
	Queue          []waiterJSON  `json:"queue,omitempty"`
	Limit          uint32        `json:"limit,omitempty"`
	Value          *[]byte       `json:"value,omitempty"`
	ValueSession   string        `json:"value_session,omitempty"`
	Sealed         bool          `json:"sealed,omitempty"`
	Closed         bool          `json:"closed"`
	ClosedCause    string        `json:"closed_cause,omitempty"`
	OpensInMS      int64         `json:"opens_in_ms,omitempty"`
	ClosedBy       *CloserJSON   `json:"closed_by,omitempty"`
	ReopenCommand  string        `json:"reopen_command,omitempty"`
	Runs           []RunJSON     `json:"runs,omitempty"` // newest first; in lists only the newest
	RunCount       int           `json:"run_count,omitempty"`
	LastSuccess    *RunJSON      `json:"last_success,omitempty"`
	ForgottenEarly int           `json:"forgotten_early,omitempty"`
	LastHold       *lastHoldJSON `json:"last_hold,omitempty"`
	Job            *JobJSON      `json:"job,omitempty"` // only in lock get
	CreateRevision string        `json:"create_revision"`
	ModifyRevision string        `json:"modify_revision"`
	Revision       string        `json:"revision"` // of the state that was read
}

// CloserJSON is the JSON form of the session that closed a lock.
type CloserJSON struct {
	Session string `json:"session"`
	Label   string `json:"label"`
	Host    string `json:"host"`
}

// HolderJSON is the JSON form of a holder.
type HolderJSON struct {
	Grant         string `json:"grant"`
	Token         string `json:"token"`
	TokenNumber   string `json:"token_number"`
	Session       string `json:"session"`
	Identity      string `json:"identity,omitempty"`
	Label         string `json:"label"`
	Host          string `json:"host"`
	Shared        bool   `json:"shared"`
	Slot          uint32 `json:"slot"`
	Since         string `json:"since"` // RFC 3339
	HeldMS        int64  `json:"held_ms"`
	LastRenewalMS *int64 `json:"last_renewal_ms"` // ago; null: not heard by this server
	TTLLeftMS     int64  `json:"ttl_left_ms"`
	Revoked       bool   `json:"revoked"`
	RevokeCause   string `json:"revoke_cause,omitempty"`
	RevokeBy      string `json:"revoke_by,omitempty"`
	FreeCommand   string `json:"free_command"`
	Kind          string `json:"kind,omitempty"`
	Overdue       bool   `json:"overdue,omitempty"`
}

type lastHoldJSON struct {
	Label string `json:"label"`
	Host  string `json:"host"`
	Since string `json:"since"` // RFC 3339
	Ended string `json:"ended"`
}

type waiterJSON struct {
	Place    int    `json:"place"` // 1 is the head
	Session  string `json:"session"`
	Identity string `json:"identity,omitempty"`
	Label    string `json:"label"`
	Host     string `json:"host"`
	Shared   bool   `json:"shared"`
	WaitedMS int64  `json:"waited_ms"`
	Kind     string `json:"kind,omitempty"`
	OnceFor  string `json:"once_for,omitempty"`
}

// SessionJSON is the JSON form of a session.
type SessionJSON struct {
	ID            string   `json:"id"`
	Identity      string   `json:"identity,omitempty"`
	Lease         string   `json:"etcd_lease,omitempty"` // hexadecimal, as in etcdctl
	Label         string   `json:"label"`
	Host          string   `json:"host"`
	TTLMS         int64    `json:"ttl_ms"`
	TTLLeftMS     int64    `json:"ttl_left_ms"`
	LastRenewalMS *int64   `json:"last_renewal_ms"` // ago; null: not heard by this server
	Suspected     bool     `json:"suspected"`
	AgeMS         int64    `json:"age_ms"`
	Attached      bool     `json:"attached"`
	Holds         []string `json:"holds"`
	WaitsFor      []string `json:"waits_for"`
}

// EventJSON is the JSON form of an event.
type EventJSON struct {
	Revision    string       `json:"revision"`
	Kind        string       `json:"kind"`
	Cause       string       `json:"cause,omitempty"`
	Lock        string       `json:"lock,omitempty"`
	Session     string       `json:"session,omitempty"`
	Label       string       `json:"label,omitempty"`
	Host        string       `json:"host,omitempty"`
	Grant       string       `json:"grant,omitempty"`
	Token       string       `json:"token,omitempty"`
	TokenNumber string       `json:"token_number,omitempty"`
	Shared      bool         `json:"shared,omitempty"`
	Value       *[]byte      `json:"value,omitempty"`
	ClockMS     int64        `json:"clock_ms"` // of the log
	By          string       `json:"by,omitempty"`
	Burnt       string       `json:"burnt,omitempty"`
	Audit       *AuditJSON   `json:"audit,omitempty"`
	Refused     *RefusalJSON `json:"refused,omitempty"`
	OnceFor     string       `json:"once_for,omitempty"`
	Failed      bool         `json:"failed,omitempty"`
	Time        time.Time    `json:"time,omitzero"`
}

// ToLockJSON converts a lock. servers appears in the commands that it suggests.
func ToLockJSON(l *cluster.Lock, servers string) LockJSON {
	out := LockJSON{
		Name: l.Name, Holders: []HolderJSON{}, Waiters: l.Waiters, Limit: l.Limit,
		Value: output.OptionalBytes(l.HasValue, l.Value), ValueSession: output.OptionalNumber(l.ValueSession),
		Sealed: l.Sealed, Closed: l.Closed, ClosedCause: l.ClosedCause, OpensInMS: output.Millis(l.OpensIn),
		CreateRevision: output.Number(l.CreateRevision), ModifyRevision: output.Number(l.ModifyRevision),
		Revision: output.Number(l.Read.Revision), ReopenCommand: ReopenCommand(l, servers), RunCount: l.RunCount, ForgottenEarly: l.ForgottenEarly,
	}
	for _, r := range l.Runs {
		out.Runs = append(out.Runs, ToRunJSON(r))
	}
	if l.LastSuccess != nil {
		out.LastSuccess = new(ToRunJSON(*l.LastSuccess))
	}
	if h := l.LastHold; h != nil {
		out.LastHold = &lastHoldJSON{h.Label, h.Host, h.Since.Format(time.RFC3339Nano), h.Ended.Format(time.RFC3339Nano)}
	}
	if by := l.ClosedBy; by != nil {
		out.ClosedBy = &CloserJSON{output.Number(by.SessionID), by.Label, by.Host}
	}
	if l.Limit == 1 {
		out.Limit = 0 // a plain lock
	}
	for _, h := range l.Holders {
		out.Holders = append(out.Holders, ToHolderJSON(l.Name, h, servers))
	}
	for _, w := range l.Queue {
		out.Queue = append(out.Queue, waiterJSON{
			Place: w.Place, Session: output.Number(w.SessionID), Identity: w.Identity, Label: w.Label, Host: w.Host,
			Shared: w.Shared, WaitedMS: output.Millis(w.Waited), OnceFor: w.OnceFor, Kind: w.Kind,
		})
	}
	return out
}

// ToHolderJSON converts a holder of the named lock.
func ToHolderJSON(lock string, h cluster.Holder, servers string) HolderJSON {
	return HolderJSON{
		Grant: output.Number(h.Grant), Token: h.Token.String(), TokenNumber: output.Number(h.Token.Number),
		Session: output.Number(h.SessionID), Identity: h.Identity, Label: h.Label, Host: h.Host, Shared: h.Shared, Slot: h.Token.Slot,
		Since: Since(h).Format(time.RFC3339Nano), HeldMS: output.Millis(h.Held),
		LastRenewalMS: output.OptionalMillis(h.LastHeard), TTLLeftMS: output.Millis(h.TTLLeft),
		Revoked: h.Revoked, RevokeCause: h.RevokeWhy, RevokeBy: h.RevokeBy,
		FreeCommand: FreeCommand(lock, h.Grant, servers), Kind: h.Kind, Overdue: h.Overdue,
	}
}

// ToSessionJSON converts a session.
func ToSessionJSON(s *cluster.Session) SessionJSON {
	return SessionJSON{
		ID: output.Number(s.ID), Identity: s.Identity, Lease: LeaseID(s.Lease),
		Label: s.Label, Host: s.Host, TTLMS: output.Millis(s.TTL), TTLLeftMS: output.Millis(s.TTLLeft),
		LastRenewalMS: output.OptionalMillis(s.LastHeard), Suspected: s.Suspected, AgeMS: output.Millis(s.Age), Attached: s.Attached,
		Holds: append([]string{}, s.Holds...), WaitsFor: append([]string{}, s.WaitsFor...),
	}
}

// ToEventJSON converts an event.
func ToEventJSON(e *cluster.Event) EventJSON {
	out := EventJSON{
		Revision: output.Number(e.Revision), Kind: e.Kind, Cause: e.Cause, Lock: e.Lock, Session: output.OptionalNumber(e.SessionID),
		Label: e.Label, Host: e.Host, Grant: output.OptionalNumber(e.Grant), Shared: e.Shared,
		Value: output.OptionalBytes(e.HasValue, e.Value), ClockMS: output.Millis(e.Clock), By: e.By, Burnt: output.OptionalNumber(e.Burnt),
		OnceFor: e.OnceFor, Failed: e.Failed, Time: e.Time,
	}
	if e.Audit != nil {
		out.Audit = new(ToAuditJSON(&cluster.AuditRecord{Revision: e.Revision, Clock: e.Clock, AuditCall: *e.Audit}))
	}
	if e.Refused != nil {
		out.Refused = new(ToRefusalJSON(&cluster.RefusalRecord{Revision: e.Revision, Clock: e.Clock, RefusedToken: *e.Refused}))
	}
	if !e.Token.IsZero() {
		out.Token, out.TokenNumber = e.Token.String(), output.Number(e.Token.Number)
	}
	return out
}

// Since returns the local time of day of a grant. If the server does not say it, it is an estimate.
func Since(h cluster.Holder) time.Time {
	since := h.Since
	if since.IsZero() {
		since = time.Now().Add(-h.Held)
	}
	return since.Local().Truncate(time.Millisecond)
}

// FreeCommand returns the shell command that revokes a grant, with more flags. Unless the
// name begins with a dash, the user can append further ones.
// servers may also be the address of a database. Without it, the command is empty.
func FreeCommand(name string, grant uint64, servers string, more ...string) string {
	if servers == "" {
		return ""
	}
	words := []string{"--token", output.Number(grant)}
	if pgaddr.Matches(servers) {
		words = append(words, "--engine", output.ShellQuote(servers))
	} else if servers != remote.DefaultServer {
		words = append(words, "--server", output.ShellQuote(servers))
	}
	options := strings.Join(append(words, more...), " ")
	if strings.HasPrefix(name, "-") {
		return "holdfast lock revoke " + options + " -- " + output.ShellQuote(name)
	}
	return "holdfast lock revoke " + output.ShellQuote(name) + " " + options
}

// ReopenCommand returns the shell command that reopens l, or "" unless l is closed
// by once-per.
func ReopenCommand(l *cluster.Lock, servers string) string {
	if l.ClosedCause != "once-per" {
		return ""
	}
	server := ""
	if servers != remote.DefaultServer {
		server = " --server " + output.ShellQuote(servers)
	}
	if strings.HasPrefix(l.Name, "-") {
		return "holdfast lock reopen" + server + " -- " + output.ShellQuote(l.Name)
	}
	return "holdfast lock reopen " + output.ShellQuote(l.Name) + server
}

// LockRow returns a lock's cells in the table of "lock list".
func LockRow(l *cluster.Lock) []string {
	state, grant, identity, holder, held, renewed := "free", "", "", "", "", ""
	if l.LastRunDismissed {
		state += ", last run " + output.Duration(l.Runs[0].EndedAgo) + " ago, dismissed"
	} else if len(l.Runs) > 0 {
		state += ", last run " + output.Printable(l.Runs[0].Outcome) + " " + output.Duration(l.Runs[0].EndedAgo) + " ago"
	} else if l.LastHold != nil {
		state += ", last run " + output.Duration(l.LastHold.Ago) + " ago"
	}
	if l.Closed {
		state = "closed for " + output.Duration(l.OpensIn) + " (" + l.ClosedCause + ")"
	}
	if len(l.Holders) > 0 {
		h := l.Holders[0]
		state = "held"
		if h.Shared {
			state = "shared"
		}
		if h.Revoked {
			state += ", revoked"
		}
		if h.Overdue {
			state += ", overdue"
		}
		grant, held, renewed = output.Number(h.Grant), output.Duration(h.Held), output.Ago(h.LastHeard)
		identity, holder = h.Identity, output.HolderName(h.Label, h.Host, h.SessionID)
	}
	if more := len(l.Holders) - 1; more > 0 {
		holder += " and " + output.Number(uint64(more)) + " more"
	}
	return []string{output.Quote(l.Name), state, grant, identity, holder, held, renewed, output.Number(uint64(l.Waiters))}
}

// LockNames lists locks, such that one with blanks in its name is not taken for
// several.
func LockNames(locks []string) string {
	out := make([]string, len(locks))
	for i, l := range locks {
		if out[i] = output.Quote(l); strings.Contains(out[i], " ") && out[i] == l {
			out[i] = strconv.Quote(l)
		}
	}
	return strings.Join(out, " ")
}
