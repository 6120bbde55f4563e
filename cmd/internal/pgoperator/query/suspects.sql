-- Describes the locks with the prefix $1 that have an overdue holder, a holder of $2 ms or a waiter of $3 ms.
SELECT json_agg(json_build_object(
	'Name', lock,
	'Lock', @.holdfast_read_lock(lock),
	'Queue', (
		SELECT json_agg(@.holdfast_describe_waiter(waiter) ORDER BY place)
		FROM @.holdfast_waiters AS waiter
		WHERE lock = suspect.lock)) ORDER BY lock)
FROM (
	SELECT lock FROM @.holdfast_holders
	WHERE overdue IS NOT NULL
		OR now() - since >= nullif($2::bigint, 0) * interval '1 ms'
	UNION
	SELECT lock FROM @.holdfast_waiters
	WHERE now() - since >= nullif($3::bigint, 0) * interval '1 ms') AS suspect
WHERE starts_with(lock, $1::text)
