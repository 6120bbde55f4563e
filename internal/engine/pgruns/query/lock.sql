-- The holders of lock $1 by slot, and the length of its queue. An expired session counts as ended.
SELECT json_build_object(
	'Holders', json_agg(json_build_object(
		'Label', label,
		'Host', host,
		'Number', number,
		'TokenPrefix', coalesce(terms->>'token_prefix',
			concat(number, chr(64), (SELECT domain FROM @.holdfast_lock_domain), '.', incarnation, '.x0.')),
		'Since', since,
		'Held', (extract(epoch FROM now() - since) * 1e9)::bigint,
		'LastHeard', (extract(epoch FROM now() - heard) * 1e9)::bigint,
		'TTL', (extract(epoch FROM ttl) * 1e9)::bigint) ORDER BY (terms->>'slot')::int, number) FILTER (WHERE number IS NOT NULL),
	'Limit', max(coalesce((terms->>'limit')::int, 1)),
	'Sealed', bool_or(terms->'sealed' IS NOT NULL
		OR (terms->'shared' IS NOT NULL
			AND terms->>'incarnation' <> (SELECT incarnation FROM @.holdfast_lock_domain))),
	'Waiters', count(*) - count(number))::text
FROM (
	SELECT r.number, r.incarnation, r.since, s.label, s.host, s.heard, s.ttl,
		CASE WHEN r.state = 'waiting' THEN r.incarnation::json END AS terms
	FROM @.holdfast_lock_request AS r
	JOIN @.holdfast_lock_session AS s ON s.id = r.session
	WHERE r.lock = $1::text
		AND r.state IN ('waiting', 'held')
		AND now() - s.heard <= s.ttl
) AS queue
