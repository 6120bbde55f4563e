-- What administrators and reports read. The manual promises the columns of all views but the first, so add to them
-- only at their end. They show an expired holder as lost before any call has recorded that. No decision may rest on
-- this, because the session can still be renewed.

-- Each request with its session. lost_at and end_cause are null while that is alive.
CREATE OR REPLACE VIEW @.holdfast_leased AS
SELECT lock, state, r, own.s, lease.lost_at,
	CASE WHEN lease.lost_at IS NOT NULL THEN coalesce((own.s).end_cause, 'expired') END AS end_cause
FROM @.holdfast_request AS r
-- The LIMIT keeps this from becoming a join, whose cached plan could read all sessions.
LEFT JOIN LATERAL (SELECT s FROM @.holdfast_session AS s WHERE id = r.session LIMIT 1) AS own ON true
CROSS JOIN LATERAL (SELECT CASE
	WHEN (own.s).id IS NULL THEN r.since
	WHEN (own.s).ended IS NOT NULL THEN (own.s).ended
	WHEN (own.s).heard + (own.s).ttl < now() THEN (own.s).heard + (own.s).ttl
END) AS lease (lost_at);

CREATE OR REPLACE VIEW @.holdfast_locks AS
SELECT lock,
	coalesce(max((r).permits) FILTER (WHERE state = 'held'), max((r).permits)) AS permits,
	count(*) FILTER (WHERE state = 'held') AS holders,
	count(*) FILTER (WHERE state = 'waiting') AS waiters,
	min((r).since) FILTER (WHERE state = 'held') AS held_since,
	min((r).since) FILTER (WHERE state = 'waiting') AS awaited_since
FROM @.holdfast_leased
WHERE state <> 'freed'
	AND lost_at IS NULL
GROUP BY lock;

CREATE OR REPLACE VIEW @.holdfast_holders AS
SELECT lock, (r).kind, (r).is_shared, (r).permits, (r).slot, (r).number, (r).token, (r).token_prefix,
	(s).label, (s).host, (r).key, (r).since,
	(s).heard AS last_renewal,
	(s).heard + (s).ttl AS lease_ends,
	@.holdfast_revocation(r, now()) AS revocation,
	(r).revoked_by,
	(r).overdue
FROM @.holdfast_leased
WHERE state = 'held'
	AND lost_at IS NULL;

CREATE OR REPLACE VIEW @.holdfast_waiters AS
SELECT lock,
	row_number() OVER (PARTITION BY lock ORDER BY (r).ticket) AS place,
	(r).kind, (r).is_shared, (r).permits, (s).label, (s).host, (r).key, (r).since,
	(r).key IS NOT NULL AND EXISTS (
		SELECT FROM @.holdfast_holders WHERE lock = waiter.lock AND key = (waiter.r).key OFFSET 0) AS is_standby
FROM @.holdfast_leased AS waiter
WHERE state = 'waiting'
	AND lost_at IS NULL;

-- Every remembered attempt. Besides the outcomes, it can be 'starting' or 'running'.
CREATE OR REPLACE VIEW @.holdfast_runs AS
SELECT lock, key, attempt, number, outcome, cause, is_failing, label, host, origin, schedule,
	started, ended, remember, forget, exit_code, signal
FROM @.holdfast_outcome
WHERE forget > now()
UNION ALL
SELECT holder.lock, key, attempt, number, outcome, cause, is_failing, label, host, origin, schedule,
	started, ended, remember, forget, exit_code, signal
FROM @.holdfast_leased AS holder, @.holdfast_judge(r, s, lost_at, end_cause)
WHERE state = 'held'
	AND (r).stage IN ('starting', 'running');

-- The latest failure of each key that needs attention.
CREATE OR REPLACE VIEW @.holdfast_failures AS
SELECT DISTINCT ON (lock, key) lock, key, attempt, number, outcome, cause, label, host, ended, exit_code, signal
FROM @.holdfast_runs AS failure
WHERE is_failing
	AND (SELECT retired FROM @.holdfast_schedule WHERE lock = failure.lock) IS NULL
ORDER BY lock, key, ended DESC;

-- Each lock that is declared or retired, or has runs. A condition on declared spares it the search for the latter.
CREATE OR REPLACE VIEW @.holdfast_jobs AS
SELECT job.lock,
	nullif(cron, '') AS cron,
	nullif(time_zone, '') AS time_zone,
	nullif(every_ms, 0) * interval '1 ms' AS every,
	nullif(grace_ms, 0) * interval '1 ms' AS grace,
	nullif(failures, '') AS failure_rule,
	declared,
	retired,
	CASE WHEN declared IS NOT NULL THEN last_success ELSE (
		SELECT ended FROM @.holdfast_outcome
		WHERE lock = job.lock
			AND number IS NOT NULL
			AND outcome = 'succeeded'
			AND forget > now()
		ORDER BY number DESC
		LIMIT 1)
	END AS last_success,
	(SELECT min((r).started) FROM @.holdfast_leased
	WHERE lock = job.lock
		AND state = 'held'
		AND (r).stage IN ('starting', 'running')
		AND lost_at IS NULL) AS running_since,
	(SELECT count(*) FROM @.holdfast_failures WHERE lock = job.lock) AS failed_keys
FROM (
	SELECT lock, cron, time_zone, every_ms, grace_ms, failures, declared, retired, last_success
	FROM @.holdfast_schedule
	UNION ALL
	SELECT lock, '', '', 0, 0, '', NULL, NULL, NULL
	FROM (SELECT DISTINCT lock FROM @.holdfast_runs) AS with_runs
	WHERE NOT EXISTS (SELECT FROM @.holdfast_schedule WHERE lock = with_runs.lock)
) AS job;

CREATE OR REPLACE VIEW @.holdfast_history AS
SELECT lock, number, token, token_prefix, is_loss, cause, revoked, revoked_by, label, host, key, since, ended
FROM @.holdfast_ending
UNION ALL
SELECT lock, (r).number, (r).token, (r).token_prefix, true, coalesce(revocation, end_cause),
	CASE WHEN revocation IS NOT NULL THEN (r).revoke_at END, (r).revoked_by,
	(s).label, (s).host, (r).key, (r).since, greatest((r).since, lost_at)
FROM @.holdfast_leased, @.holdfast_revocation(r, lost_at) AS revocation
WHERE state = 'held'
	AND (r).kind <> 'minimum'
	AND end_cause = 'expired';

CREATE OR REPLACE VIEW @.holdfast_last_holds AS
SELECT lock, label, host, since, ended
FROM @.holdfast_last_hold
WHERE ended > now() - interval '90 days';
