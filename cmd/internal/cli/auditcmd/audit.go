// Package auditcmd implements "holdfast audit" and "holdfast refusals".
package auditcmd

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

const auditHelp = `Shows the latest operator calls, oldest first: revoked and reopened locks, ended
sessions, membership changes, backups, and denied calls. The replicated log keeps
1000 records. A backup takes two, so hourly backups displace all others in 21 days.

A call that had nothing to do, such as a second revoke, is "unchanged".
A "begun" record is written before the call acts, and a second one gives the
outcome; if that is missing, the node died during the call. Denied calls are
recorded at most once a minute, with a count. Where the calls of one record differ,
it lists each value with its own count. The node's own log has each call.`

const refusalsHelp = `Shows the tokens that gates refused most recently, oldest first. Most come from a
process that lost its lock without noticing. OFFERED is the token's number, SEEN
the highest that the gate had seen, and OFFERED FROM the client's address ("-" for
the gate's own process).

Only a Go gate with a Reporter and 'holdfast gate http --report-to' report their
refusals, and the service does not verify the reports. Identical refusals are
counted together. The service keeps 1000, at most 200 per reporting address.`

const noRefusalsNote = `No refusal was reported. This list has only what a Go gate with a Reporter or 'holdfast gate http --report-to' reports.
For other gates, including 'run --fence', see the logs of the application and the database.`

// NewAudit returns the audit command.
func NewAudit() *cobra.Command {
	return recordLog[cluster.AuditRecord, render.AuditJSON]{
		fetch: (*cluster.Client).Audit, toJSON: render.ToAuditJSON,
		fromEvent: func(e *cluster.Event) *cluster.AuditRecord {
			if e.Audit == nil {
				return nil
			}
			return &cluster.AuditRecord{Revision: e.Revision, Clock: e.Clock, AuditCall: *e.Audit}
		},
		line: func(r *cluster.AuditRecord) string {
			return fmt.Sprintf("%d  %s  by %s  %s", r.Revision, output.Time(r.Told), output.Printable(r.By), render.AuditText(&r.AuditCall))
		},
		header: []string{"TIME", "CALL", "ON", "BY", "CREDENTIAL", "FROM", "OUTCOME"},
		row: func(r *cluster.AuditRecord) []string {
			return []string{output.Time(r.Told), r.Call, r.On, r.By, r.Credential, r.Peer, render.OutcomeText(&r.AuditCall)}
		},
	}.command("audit", "Show operator calls, their credentials and outcomes", auditHelp)
}

// NewRefusals returns the refusals command.
func NewRefusals() *cobra.Command {
	return recordLog[cluster.RefusalRecord, render.RefusalJSON]{
		fetch: (*cluster.Client).Refusals, toJSON: render.ToRefusalJSON, ifEmpty: noRefusalsNote,
		fromEvent: func(e *cluster.Event) *cluster.RefusalRecord {
			if e.Refused == nil {
				return nil
			}
			return &cluster.RefusalRecord{Revision: e.Revision, Clock: e.Clock, RefusedToken: *e.Refused}
		},
		line: func(r *cluster.RefusalRecord) string {
			return fmt.Sprintf("%d  %s  %s  %s", r.Revision, output.Time(r.Last), cmp.Or(output.Quote(r.Lock), "-"), render.RefusedText(&r.RefusedToken))
		},
		header: []string{"LAST", "LOCK", "KIND", "OFFERED", "SEEN", "TIMES", "GATE", "LOCATION", "OFFERED FROM"},
		row: func(r *cluster.RefusalRecord) []string {
			return []string{
				output.Time(r.Last), cmp.Or(output.Quote(r.Lock), "-"), render.KindText(&r.RefusedToken),
				render.NumberText(r.Offered), render.NumberText(r.Seen), output.Number(uint64(r.Count)),
				cmp.Or(r.Gate, "-"), cmp.Or(r.Place, "-"), cmp.Or(r.From, "-"),
			}
		},
	}.command("refusals", "Show the tokens that gates have refused", refusalsHelp)
}
