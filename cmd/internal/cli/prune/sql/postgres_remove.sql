-- Parameters: the domain, the floor, and locks whose rows in holdfast_gate this transaction has locked.
WITH joined AS (
	-- The next holder must still find these sessions, and the transactions that they may have prepared.
	SELECT j.lock FROM "holdfast".holdfast_join_session AS j WHERE j.lock = ANY ($3)
	AND (j.pid IN (SELECT a.pid FROM pg_stat_get_activity(NULL) AS a) OR j.joined_at <= (SELECT max(p.prepared) FROM pg_prepared_xact() AS p))
), marks AS (
	DELETE FROM "holdfast".holdfast_gate_mark AS m WHERE m.lock = ANY ($3) AND m.domain = $1 AND m.number < $2 AND m.lock NOT IN (TABLE joined)
	-- Arming finds a stalled transaction by the token of the mark.
	AND hashtextextended('"holdfast".' || m.token, 0) NOT IN (SELECT (l.classid::bigint << 32) | l.objid::bigint FROM pg_locks AS l WHERE l.locktype = 'advisory')
	RETURNING m.lock
), intents AS (
	DELETE FROM "holdfast".holdfast_gate_intent WHERE lock = ANY (ARRAY(TABLE marks)) AND domain = $1 AND number < $2
), sessions AS (
	DELETE FROM "holdfast".holdfast_join_session WHERE lock = ANY (ARRAY(TABLE marks))
), joins AS (
	DELETE FROM "holdfast".holdfast_join_lock WHERE lock = ANY (ARRAY(TABLE marks))
)
SELECT count(*) FROM marks
