-- Counts the held locks, names those of the oldest $1 overdue holders, and describes each queue by its first waiter.
-- A job's minimum is no client: it only waits to keep the lock closed.
WITH holders AS MATERIALIZED (
	SELECT lock, since, overdue IS NOT NULL AS is_overdue FROM @.holdfast_holders
), queues AS (
	SELECT DISTINCT ON (lock) lock, waiter, count(*) OVER (PARTITION BY lock) AS length
	FROM @.holdfast_waiters AS waiter
	WHERE kind <> 'minimum'
	ORDER BY lock, place
)
SELECT json_build_object(
	'HeldLocks', count(DISTINCT lock),
	'OverdueCount', count(*) FILTER (WHERE is_overdue),
	'Overdue', (array_agg(lock ORDER BY since) FILTER (WHERE is_overdue))[:$1::int],
	'Queues', (
		SELECT json_agg(json_build_object('Lock', lock, 'Length', length, 'Head', @.holdfast_describe_waiter(waiter)))
		FROM queues))
FROM holders
