package pgoperator

import (
	"context"
	"fmt"
)

// hasRevokeSQL is false before 0.8.0, and where a later release has installed only its locks.
const hasRevokeSQL = `SELECT to_json(to_regproc('@.holdfast_job_revoke') IS NOT NULL)`

const oldRevokeSQL = `SELECT @.holdfast_job_revoke($1::text, $2::bigint, $3::text, true)`

// oldDropSQL is for an engine without that function, whose holders are all exclusive. The token takes the lock's
// next number before the lock passes on. The comparison of that number is repeated after a wait for its row.
const oldDropSQL = `WITH revoked AS (
	UPDATE @.holdfast_lock AS l
	SET number = l.number + 1
	FROM @.holdfast_lock_request AS r
	WHERE (l.name, l.number) = ($1::text, $2::bigint)
		AND (r.lock, r.state, r.number) = ($1::text, 'held', $2::bigint)
	RETURNING l.number, r.incarnation, r.session, r.lane, r.n)
SELECT json_build_object(
	'Number', number, 'Incarnation', incarnation, 'Domain', (SELECT domain FROM @.holdfast_lock_domain))
FROM revoked, @.holdfast_lock_drop(session, lane, n)`

// revokeOnOldEngine ends a grant at once on an engine of 0.15.0 or earlier, or returns nil if it is not held.
// A dead holder with a long lease would otherwise keep that engine from being migrated.
func (c Client) revokeOnOldEngine(ctx context.Context, name string, grant uint64, by string) (*revocation, error) {
	var hasRevoke bool
	err := c.Store.Query(ctx, &hasRevoke, hasRevokeSQL)
	if err != nil {
		return nil, err
	}
	var found *struct {
		Number              uint64
		Slot                int
		Domain, Incarnation string
		Unchanged           bool
	}
	if hasRevoke {
		err = c.Store.Query(ctx, &found, oldRevokeSQL, name, grant, by)
	} else {
		err = c.Store.Query(ctx, &found, oldDropSQL, name, grant)
	}
	if err != nil || found == nil {
		return nil, err
	}
	prefix := fmt.Sprintf("%d@%s.%s.r%d.", found.Number, found.Domain, found.Incarnation, found.Slot)
	return &revocation{TokenPrefix: prefix, Unchanged: found.Unchanged}, nil
}
