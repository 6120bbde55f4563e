-- Reads locks. run_reports.sql says why each report is one statement.

-- Describes a lock's holders by slot, and the length of its queue.
CREATE OR REPLACE FUNCTION @.holdfast_read_lock(of_lock text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'Holders', json_agg(json_build_object(
				'Label', (s).label,
				'Host', (s).host,
				'Kind', (r).kind,
				'Number', (r).number,
				'TokenPrefix', (r).token_prefix,
				'Since', (r).since,
				'Held', @.holdfast_nanoseconds(now() - (r).since),
				'LastHeard', @.holdfast_nanoseconds(now() - (s).heard),
				'TTL', @.holdfast_nanoseconds((s).ttl),
				'RevokeCause', @.holdfast_revocation(r, now()),
				'RevokedBy', (r).revoked_by) ORDER BY (r).slot, (r).number) FILTER (WHERE state = 'held'),
			'Limit', coalesce(max((r).permits) FILTER (WHERE state = 'held'), max((r).permits)),
			'Sealed', bool_or((r).is_sealed),
			'Waiters', count(*) FILTER (WHERE state = 'waiting'))
		FROM @.holdfast_leased
		WHERE lock = of_lock
			AND state <> 'freed'
			AND lost_at IS NULL);
END
$body$;

-- Describes a lock's earlier holders, newest first: at most a given number of losses, and as many long holds.
-- LastNumber is that of the lock's last ended grant, which is known only if a job of a scheduler has held it.
CREATE OR REPLACE FUNCTION @.holdfast_read_history(of_lock text, most bigint)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'Endings', json_agg(json_build_object(
				'Number', number,
				'Token', token,
				'TokenPrefix', token_prefix,
				'Cause', cause,
				'Revoked', revoked,
				'RevokedBy', revoked_by,
				'Label', label,
				'Host', host,
				'Key', key,
				'Since', since,
				'Ended', ended) ORDER BY ended DESC, number DESC),
			'LastNumber', (SELECT last_number FROM @.holdfast_last_hold WHERE lock = of_lock),
			'Now', now())
		FROM (
			SELECT *, row_number() OVER (PARTITION BY is_loss ORDER BY number DESC) AS place
			FROM @.holdfast_history
			WHERE lock = of_lock) AS endings
		WHERE place <= most);
END
$body$;

-- Returns the time after which the history has every loss, or every long hold. It is null before the first grant.
CREATE OR REPLACE FUNCTION @.holdfast_history_begins(of_losses boolean)
RETURNS timestamptz LANGUAGE plpgsql AS $body$
BEGIN
	RETURN coalesce(
		(SELECT ended FROM @.holdfast_ending WHERE is_loss = of_losses ORDER BY ended DESC OFFSET 9999 LIMIT 1),
		(SELECT min(created) FROM @.holdfast_epoch WHERE isfinite(created)));
END
$body$;
