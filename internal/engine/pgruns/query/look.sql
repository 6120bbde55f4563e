-- The latest attempt at key $2 of lock $1. The timeline comes from the same statement, so that no
-- failover can lie between them.
SELECT json_build_object(
	'Run', run,
	'Home', @.holdfast_lock_home(),
	'DueForRenewal', EXISTS (
		SELECT FROM @.holdfast_run
		WHERE lock = $1::text
			AND key = $2::text
			AND attempt = (run->>'Attempts')::int
			AND remember = interval '1080 h' -- as in holdfast_run_acquire
			AND forget <= now() + remember / 2),
	'Confirmed', (
		SELECT outcome <> 'starting' FROM @.holdfast_run
		WHERE lock = $1::text
			AND key = $2::text
			AND attempt = (run->>'Attempts')::int))
FROM @.holdfast_run_describe($1::text, $2::text, (
	SELECT max(attempt) FROM @.holdfast_run
	WHERE lock = $1::text
		AND key = $2::text)) AS run
