//go:build integration

package pgruns_test

import (
	"fmt"
	"strconv"
	"testing"

	"holdfast/internal/testkit/testutil"
)

// Each name kept a row for ever, so a lock for each order left a row for each order.
func TestIdleLocksLeaveNoRows(t *testing.T) {
	c := newCaller(t)
	c.exec(`DO $$ BEGIN
		FOR i IN 1 .. 3000 LOOP
			PERFORM holdfast.holdfast_acquire('own', i % 4, i, 'order/' || i, false, 1 + i % 2);
			PERFORM holdfast.holdfast_acquire('rival', 0, i, 'order/' || i, i % 3 = 0);
			PERFORM holdfast.holdfast_release('own', i % 4, i, 'order/' || i);
			PERFORM holdfast.holdfast_release('rival', 0, i, 'order/' || i);
			IF i % 32 = 0 THEN COMMIT; END IF;
		END LOOP;
	END $$`)
	c.want("8", rowsSQL) // the epoch, two sessions and five lanes
	c.call("over", "end('own')")
	c.call("over", "end('rival')")
	c.want("1", rowsSQL)
	c.want("0", `SELECT count(*) FROM holdfast.holdfast_history`)
}

// No call asks for the locks of a dead client that had one for each order.
func TestNewSessionsRemoveWhatDeadOnesHaveLeft(t *testing.T) {
	c := newCaller(t)
	c.exec(`SELECT holdfast.holdfast_acquire('own', i, 1, 'order/' || i, false) FROM generate_series(1, 1500) AS i`)
	c.exec(`SELECT holdfast.holdfast_acquire('own', 0, i, 'job/' || i, false, of_key => 'key', will_confirm => false)
FROM generate_series(1, 10) AS i`)
	c.expire("own")
	c.call("held", "acquire('rival', 0, 1, 'kept', false)")
	// A request and a lane that have raced with the end of their sessions.
	c.addRequests(1, "held", "'raced'")
	c.exec(`DELETE FROM holdfast.holdfast_session WHERE id = 'added1';
INSERT INTO holdfast.holdfast_lane VALUES ('gone', 0, 1)`)

	for _, session := range []string{"second", "third"} {
		c.open(session)
		c.call("over", "end('%s')", session)
	}
	c.want("rival held", queueSQL)
	c.want("14", rowsSQL) // the epoch, the rival's three, and ten runs
	c.want("10", `SELECT count(*) FROM holdfast.holdfast_failures WHERE cause = 'expired'`)
	c.want("1511", `SELECT count(*) FROM holdfast.holdfast_history WHERE is_loss`)
}

// A lane remembers only its last request, which refuses the late copies of all earlier ones.
func TestLateCopiesTakeNoEffect(t *testing.T) {
	c := newCaller(t)
	c.call("held", "acquire('own', 0, 1, 'billing', false)")
	c.call("held", "acquire('own', 0, 2, 'report', false)")
	c.call("over", "release('own', 0, 2, 'report')")
	c.call("over", "acquire('own', 0, 2, 'report', false)")
	for n, lock := range map[int]string{10: "'report'", 20: "NULL"} { // a cancellation overtakes its request
		c.call("over", "release('own', %d, 5, %s)", n, lock)
		c.call("over", "acquire('own', %d, 5, 'report', false)", n)
		c.call("settled", "acquire('own', %d, 4, 'report', false)", n)
	}
	c.call("held", "acquire('own', 0, 1, 'billing', false)")

	c.call("refused", "acquire('rival', 0, 1, 'billing', true)")
	c.call("refused", "acquire('rival', 1, 1, 'billing', false, 2)")
	c.call("over", "release('own', 0, 1, NULL)")
	c.call("refused", "acquire('rival', 0, 1, 'billing', true)")
	c.want("1", `SELECT holdfast.holdfast_acquire('rival', 1, 1, 'billing', false, 2)->>'limit_in_use'`)
	c.want("", queueSQL)
}

func TestHistoryKeepsTheLastTenThousandOfEachKind(t *testing.T) {
	c := newCaller(t)
	c.exec(`INSERT INTO holdfast.holdfast_ending
SELECT 'old', i, i, '', i % 2 = 0, '', NULL, NULL, '', '', NULL, now(), now() - i * interval '1 s'
FROM generate_series(1, 20000) AS i`)
	// Few calls trim the history, and the seed decides which.
	c.exec(`SELECT setseed(0.5);
SELECT holdfast.holdfast_acquire('own', 0, i, 'order/' || i, false) FROM generate_series(1, 1000) AS i`)
	c.expire("own")
	c.call("over", "end('own')")

	const count = `SELECT count(*) FROM holdfast.holdfast_history WHERE `
	if losses := testutil.Must(strconv.Atoi(c.value(count + `is_loss`)))(t); losses < 10000 || losses > 10500 {
		t.Errorf("the history has %d losses", losses)
	}
	c.want("10000", count+`NOT is_loss`)
	c.want("1000", count+`lock <> 'old'`)
	begins := testutil.Must(c.History(t.Context(), "old", 1))(t).LossesSince
	c.want("10000", count+fmt.Sprintf(`is_loss AND ended >= '%s'`, begins.Format("2006-01-02 15:04:05.000000Z07:00")))
}

func TestLastHoldOfAJobIsForgotten(t *testing.T) {
	c := newCaller(t)
	c.exec(`INSERT INTO holdfast.holdfast_last_hold VALUES
	('forgotten', '', '', now(), now() - interval '91 days', 1), ('kept', '', '', now(), now() - interval '89 days', 1);
SELECT setseed(0.5)`)
	for c.value(`SELECT count(*) FROM holdfast.holdfast_last_hold WHERE lock = 'forgotten'`) == "1" && c.n < 10000 {
		c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_acquire('own', 0, i, 'job', true, of_kind => 'job'),
	holdfast.holdfast_release('own', 0, i, 'job')
FROM generate_series(%d + 1, %[1]d + 100) AS i`, c.n))
		c.n += 100
	}
	c.want("job kept", `SELECT string_agg(lock, ' ' ORDER BY lock) FROM holdfast.holdfast_last_hold`)
}
