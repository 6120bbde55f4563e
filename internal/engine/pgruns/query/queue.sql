-- The first $2 waiters of lock $1. An expired session counts as ended.
SELECT json_agg(json_build_object('Label', label, 'Host', host, 'Shared', incarnation::json->'shared') ORDER BY place)
FROM (
	SELECT s.label, s.host, r.place, r.incarnation
	FROM @.holdfast_lock_request AS r
	JOIN @.holdfast_lock_session AS s ON s.id = r.session
	WHERE r.lock = $1::text
		AND r.state = 'waiting'
		AND r.number IS NULL
		AND now() - s.heard <= s.ttl
	ORDER BY r.place
	LIMIT $2::bigint
) AS waiters
