package mysqlfence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

// unrecorded has a row if the gate's records may be younger than the lock's mark, or than any mark if the
// lock has none, unless a relay lives whose records are complete. Arming must end that one, because others may wait
// for its rows. The row says whether a relay's records are incomplete, and lists the busy connections without a record.
const unrecorded = `SELECT @relay IS NOT NULL, (SELECT IFNULL(GROUP_CONCAT(id), '') FROM information_schema.PROCESSLIST
  WHERE db = _utf8mb4 x'%[2]x' AND command IN ('Query', 'Execute', 'Bulk_execute') AND id <> CONNECTION_ID() AND ('%[3]s' = '' OR FIND_IN_SET(id, '%[3]s'))
  AND id NOT IN (SELECT conn FROM holdfast_gate_connection WHERE started = @holdfast_started))
FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection' AND create_time + INTERVAL 1 SECOND >
  IFNULL((SELECT MAX(raised_at) FROM holdfast_gate_mark WHERE lock_name = x'%[1]x'), (SELECT MIN(raised_at) FROM holdfast_gate_mark))
AND (@relay IS NOT NULL OR NOT EXISTS (SELECT 1 FROM holdfast_gate_connection JOIN information_schema.PROCESSLIST ON id = conn
  WHERE lock_name = x'%[1]x' AND started = @holdfast_started AND relayed <> conn))`

// checkRestored fails while a holder that restored the gate, and so erased its own records, may still write.
// Once its relay is gone, only statements that are already running can. They may be anyone's, so none is killed.
func (d *Database) checkRestored(ctx context.Context, db *sql.DB, token fence.Token) error {
	ctx, cancel := context.WithTimeout(ctx, 2*sqlgate.DefaultBound)
	defer cancel()
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	findRelay := fmt.Sprintf("CALL holdfast_find_relay(x'%x', '%s', %d, @relay)", token.Lock, token.Domain, token.Number)
	for _, statement := range []string{"SET time_zone = '+00:00'", "CALL holdfast_identify()", findRelay} {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	hasRelay, query := false, fmt.Sprintf(unrecorded, token.Lock, d.config.DBName, d.suspects)
	d.suspects = ""
	if err := conn.QueryRowContext(ctx, query).Scan(&hasRelay, &d.suspects); err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	by := "connection " + d.suspects + ", whose statement may be left from a run that restored the gate"
	if hasRelay {
		d.suspects, by = "", "a holdfast run whose command has replaced the gate (resume or end that process; KILL does not stop it)"
	} else if d.suspects == "" {
		return nil
	}
	return &fence.UndrainedError{Gate: "mysql", Offered: token, By: by, Err: errors.New("its records may be lost: try again")}
}
