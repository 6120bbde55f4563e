-- Reads locks. run_reports.sql says why each report is one statement.

-- Describes a lock's holders by slot, the length of its queue, and the last hold of a scheduler's job.
CREATE OR REPLACE FUNCTION @.holdfast_read_lock(of_lock text)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_build_object(
			'Holders', json_agg(json_build_object(
				'Label', (s).label,
				'Host', (s).host,
				'Kind', (r).kind,
				'Overdue', (r).overdue IS NOT NULL,
				'Number', (r).number,
				'TokenPrefix', (r).token_prefix,
				'Since', (r).since,
				'Held', @.holdfast_nanoseconds(now() - (r).since),
				'LastHeard', @.holdfast_nanoseconds(now() - (s).heard),
				'TTL', @.holdfast_nanoseconds((s).ttl),
				'RevokeCause', @.holdfast_revocation(r, now()),
				'RevokedBy', (r).revoked_by) ORDER BY (r).slot, (r).number) FILTER (WHERE state = 'held'),
			'Limit', coalesce(max((r).permits) FILTER (WHERE state = 'held'), max((r).permits)),
			'LastHold', (
				SELECT json_build_object('Label', label, 'Host', host, 'Since', since, 'Ended', ended,
					'Ago', @.holdfast_nanoseconds(now() - ended))
				FROM @.holdfast_last_holds
				WHERE lock = of_lock),
			'Sealed', bool_or((r).is_sealed),
			'Waiters', count(*) FILTER (WHERE state = 'waiting'))
		FROM @.holdfast_leased
		WHERE lock = of_lock
			AND state <> 'freed'
			AND lost_at IS NULL);
END
$body$;

-- Describes a waiter in the fields of the Go client.
CREATE OR REPLACE FUNCTION @.holdfast_describe_waiter(waiter @.holdfast_waiters)
RETURNS json LANGUAGE plpgsql STABLE AS $body$
BEGIN
	RETURN json_build_object(
		'Label', waiter.label,
		'Host', waiter.host,
		'Key', waiter.key,
		'Shared', waiter.is_shared,
		'Kind', CASE WHEN waiter.is_standby THEN 'standby' ELSE waiter.kind END,
		'Waited', @.holdfast_nanoseconds(now() - waiter.since));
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

-- Returns the next names that have outcomes, from a prefix on. The recursion steps from one name to the next, and
-- skips their runs. The last name may lack the prefix.
CREATE OR REPLACE FUNCTION @.holdfast_names_with_outcomes(prefix text, after text, most int)
RETURNS SETOF text LANGUAGE sql STABLE AS $body$
	WITH RECURSIVE names (lock) AS (
		SELECT min(lock) FROM @.holdfast_outcome WHERE lock >= prefix AND lock > after
		UNION ALL
		SELECT (SELECT min(lock) FROM @.holdfast_outcome WHERE lock > previous.lock)
		FROM names AS previous
		WHERE starts_with(previous.lock, prefix)
	)
	SELECT lock FROM names WHERE lock IS NOT NULL LIMIT most
$body$;

-- Lists the next names that begin with a prefix, and have a request, an outcome or a last hold. Those may have expired.
CREATE OR REPLACE FUNCTION @.holdfast_list_locks(prefix text, after text, most int)
RETURNS json LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT json_agg(lock ORDER BY lock) FROM (
			SELECT lock COLLATE "C" FROM @.holdfast_names_with_outcomes(prefix, after, most) AS lock
			UNION
			(SELECT DISTINCT lock FROM @.holdfast_request WHERE lock >= prefix AND lock > after ORDER BY lock LIMIT most)
			UNION
			(SELECT lock FROM @.holdfast_last_hold WHERE lock >= prefix AND lock > after ORDER BY lock LIMIT most)
			ORDER BY lock
			LIMIT most) AS names
		WHERE starts_with(lock, prefix));
END
$body$;
