package pgfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"holdfast/cmd/internal/cli/sockets"
)

var errBypassed = errors.New("connected to the database past the relay, where it is not fenced")

// candidates lists the sessions, in this database and in others, that may belong to a client with
// the port $1, which is -1 on a Unix socket. They are not in $2, and so are newer than the command.
// The server hides the ports of other roles, and sees other ports if $3 says that there is NAT.
const candidates = `WITH clients AS (SELECT * FROM pg_stat_activity WHERE pid <> ALL ($2::text::int[]) AND usename IS NOT NULL
	AND application_name <> current_setting('application_name') AND (client_port IS NULL AND backend_type IS NULL OR client_port = $1 OR $3 AND client_port > 0 AND $1 > 0)),
exact AS (SELECT * FROM clients WHERE client_port = $1 AND $1 > 0)
SELECT coalesce(array_agg(pid) FILTER (WHERE datname = current_database()), '{}'), count(*) FILTER (WHERE datname IS DISTINCT FROM current_database()), EXISTS (TABLE exact)
FROM (TABLE exact UNION ALL SELECT * FROM clients WHERE NOT EXISTS (TABLE exact)) AS found`

// endBypass spares an index build, as eviction does.
const endBypass = `SELECT pg_terminate_backend($1) WHERE $1 NOT IN (SELECT pid FROM pg_stat_progress_create_index WHERE command LIKE '%CONCURRENTLY')`

// judge stops the command if c is a session of the fenced database. The command may use the
// server's other databases, and only the server knows which one a connection has chosen.
func (r *run) judge(c sockets.Connection) (done bool) {
	ctx := context.Background()
	if r.lease.Err() != nil || !r.Target.Leads(ctx, c) {
		return true
	}
	const remembered = 100
	if len(r.unsure) < remembered && r.unsure[c.Inode] == "" {
		r.unsure[c.Inode] = c.Owner()
	}
	var here []uint32
	var elsewhere int
	var exact bool
	if r.query(ctx, candidates, []any{cmp.Or(int(c.Local.Port()), -1), r.sessions, r.translated}, pgtype.NewMap().SQLScanner(&here), &elsewhere, &exact) != nil {
		return false
	}
	here = slices.DeleteFunc(here, func(pid uint32) bool { return r.relay.Session(pid) != nil })
	// Until the connection has logged in, the candidates are other clients. Behind a proxy they always may be.
	const loginLooks = 4
	settled := exact || c.Look >= loginLooks && !r.TrustProxy && c.IsOpen()
	if !settled || (len(here) > 0) == (elsewhere > 0) {
		return false
	}
	delete(r.unsure, c.Inode)
	if len(here) > 0 {
		r.stop(fmt.Errorf("%s %w (let it take the address from %s and not from a file such as .env, and repeat --fence for each other variable with that address)", c.Owner(), errBypassed, r.Variable))
	}
	if len(here) == 1 {
		_ = r.query(ctx, endBypass, []any{here[0]}, new(bool)) // its statement would outlive it
	}
	return true
}
