//go:build integration && linux

package conformance

// This file and testdata/late-grant.sql have all that the scenarios know of the engine's tables and functions.

const queueQuery = `
SELECT s.id, s.label, coalesce(r.lock, ''), coalesce(r.token_prefix, '')
FROM holdfast.holdfast_session AS s
LEFT JOIN holdfast.holdfast_request AS r ON r.session = s.id AND r.state IN ('waiting', 'held')
WHERE s.ended IS NULL AND now() - s.heard <= s.ttl
ORDER BY r.ticket`

// slowSessionsSQL delays the answer to each opening and renewal of a session by a second.
const slowSessionsSQL = `
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1); RETURN NULL; END $$;
CREATE TRIGGER pause AFTER INSERT OR UPDATE OF heard ON holdfast.holdfast_session
FOR EACH ROW EXECUTE FUNCTION pause()`

// requireReadCommittedSQL makes requests fail at any other isolation level.
const requireReadCommittedSQL = `
ALTER TABLE holdfast.holdfast_request ADD CHECK (current_setting('transaction_isolation') = 'read committed')`

// lastWriterQuery names the last transaction that has written the grant of lock $1.
const lastWriterQuery = `SELECT xmin::text FROM holdfast.holdfast_request WHERE lock = $1 AND state = 'held'`

// endSessionSQL ends the session with label $1, passes its locks on, and names its own transaction.
const endSessionSQL = `
SELECT xid(pg_current_xact_id())::text FROM holdfast.holdfast_session, holdfast.holdfast_end(id) WHERE label = $1`

// These statements change lock $1 as a failover can.
const (
	loseGrantSQL   = `DELETE FROM holdfast.holdfast_request WHERE lock = $1 AND state = 'held'`
	keepGrantSQL   = `CREATE TABLE kept_grant AS SELECT * FROM holdfast.holdfast_request WHERE lock = $1`
	loseReleaseSQL = `INSERT INTO holdfast.holdfast_request SELECT * FROM kept_grant WHERE lock = $1`
	// The holder's time to stop never ends, so only its client can free the lock.
	reviveOverdueSQL = `
INSERT INTO holdfast.holdfast_request
SELECT revived.*
FROM kept_grant AS g, json_populate_record(NULL::holdfast.holdfast_request,
	(to_jsonb(g) || jsonb_build_object('revoke_at', now(), 'told', now() + interval '1 day'))::json) AS revived
WHERE g.lock = $1`

	loseQueueSQL = `
WITH lost AS (DELETE FROM holdfast.holdfast_request WHERE lock = $1 AND state = 'waiting' RETURNING session, lane)
UPDATE holdfast.holdfast_lane SET n = n - 1 WHERE (session, lane) IN (TABLE lost)`

	moveFirstWaiterBackSQL = `
UPDATE holdfast.holdfast_request SET ticket = ticket + 2
WHERE lock = $1 AND ticket = (SELECT min(ticket) FROM holdfast.holdfast_request WHERE lock = $1 AND state = 'waiting')`
)

// These go with testdata/late-grant.sql.
const (
	// delayNextGrantSQL begins the script's fault again, with $1 as outlasts_listing.
	delayNextGrantSQL = `UPDATE late_grant SET request = NULL, keepalives = 0, outlasts_listing = $1`
	lateNumberQuery   = `SELECT answer->>'number' FROM late_grant`
)

// breakFirstMaxHoldSQL ends the first connection that records a maximum hold. A sequence outlasts the rollback.
const breakFirstMaxHoldSQL = `
CREATE SEQUENCE public.max_hold_attempts;
CREATE FUNCTION break_once() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	IF nextval('public.max_hold_attempts') = 1 THEN
		PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60);
	END IF;
	RETURN NULL;
END $$;
CREATE TRIGGER break_once AFTER INSERT ON holdfast.holdfast_request
FOR EACH ROW WHEN (NEW.max_hold IS NOT NULL) EXECUTE FUNCTION break_once()`

const maxHoldAttemptsQuery = `SELECT last_value::text FROM public.max_hold_attempts`
