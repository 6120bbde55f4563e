//go:build integration && linux

package conformance

// This file and testdata/late-grant.sql have all that the scenarios know of the engine's tables and functions.

const queueQuery = `
SELECT s.id, s.label, coalesce(r.lock, ''), CASE
	WHEN r.number IS NULL THEN ''
	WHEN r.state = 'waiting' THEN r.incarnation::json->>'token_prefix'
	ELSE concat(r.number, '@', d.domain, '.', r.incarnation, '.x0.') END
FROM holdfast.holdfast_lock_domain AS d, holdfast.holdfast_lock_session AS s
LEFT JOIN holdfast.holdfast_lock_request AS r ON r.session = s.id AND r.state IN ('waiting', 'held')
WHERE now() - s.heard <= s.ttl
ORDER BY r.place`

// seemRestoredSQL makes later tokens larger than 2^53, which a float cannot hold.
const seemRestoredSQL = `UPDATE holdfast.holdfast_lock_domain SET home = ''`

// slowSessionsSQL delays the answer to each opening and renewal of a session by a second.
const slowSessionsSQL = `
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(1); RETURN NULL; END $$;
CREATE TRIGGER pause AFTER INSERT OR UPDATE OF heard ON holdfast.holdfast_lock_session
FOR EACH ROW EXECUTE FUNCTION pause()`

// requireReadCommittedSQL makes requests fail at any other isolation level.
const requireReadCommittedSQL = `
ALTER TABLE holdfast.holdfast_lock_request ADD CHECK (current_setting('transaction_isolation') = 'read committed')`

// pausePollsSQL makes a poll wait for advisory lock 1, after it has decided to write nothing.
const pausePollsSQL = `
ALTER FUNCTION holdfast.holdfast_lock_answer RENAME TO answer;
CREATE FUNCTION holdfast.holdfast_lock_answer(text, bigint, bigint, text) RETURNS json
LANGUAGE plpgsql SET lock_timeout = 0 AS $$
-- Holdfast engine revision 1000: without this mark, a client would replace the function.
BEGIN
	PERFORM pg_advisory_xact_lock_shared(1);
	RETURN holdfast.answer($1, $2, $3, $4);
END $$`

// lastWriterQuery names the last transaction that has written for lock $1.
const lastWriterQuery = `SELECT xmax::text FROM holdfast.holdfast_lock WHERE name = $1`

// endSessionSQL ends the session with label $1, and passes its locks on.
const endSessionSQL = `SELECT holdfast.holdfast_lock_end(id) FROM holdfast.holdfast_lock_session WHERE label = $1`

// These statements change lock $1 as a failover can.
const (
	loseGrantSQL   = `DELETE FROM holdfast.holdfast_lock_request WHERE lock = $1 AND state = 'held'`
	loseReleaseSQL = `UPDATE holdfast.holdfast_lock_request SET state = 'held' WHERE lock = $1`
	loseQueueSQL   = `DELETE FROM holdfast.holdfast_lock_request WHERE lock = $1 AND state = 'waiting'`

	moveFirstWaiterBackSQL = `
UPDATE holdfast.holdfast_lock_request SET place = DEFAULT
WHERE place = (SELECT min(place) FROM holdfast.holdfast_lock_request WHERE lock = $1 AND state = 'waiting')`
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
CREATE TRIGGER break_once AFTER INSERT ON holdfast.holdfast_job_revocation FOR EACH ROW EXECUTE FUNCTION break_once()`

const maxHoldAttemptsQuery = `SELECT last_value::text FROM public.max_hold_attempts`
