-- What later calls can observe. The requests of an ended session do not count, and their runs are lost, whether or
-- not a call has recorded that.
WITH requests AS (
	SELECT r, (SELECT ended IS NULL FROM holdfast_session WHERE id = r.session) IS TRUE AS is_alive
	FROM holdfast_request AS r
), runs AS (
	SELECT lock, key, attempt, number, outcome FROM holdfast_outcome WHERE attempt > 0
	UNION ALL
	SELECT (r).lock, (r).key, (r).attempt, (r).number, CASE WHEN is_alive THEN (r).stage ELSE 'lost' END
	FROM requests
	WHERE (r).stage = 'running'
		OR ((r).stage = 'starting' AND is_alive)
)
SELECT
	(SELECT string_agg(id, ' ' ORDER BY id) FROM holdfast_session WHERE label <> 'another' AND ended IS NULL),
	(SELECT string_agg(concat_ws(' ', (r).lock, (r).session, (r).n, (r).state, (r).slot, (r).is_sealed,
		'#' || (r).lock || ':' || (r).number, '#' || (r).lock || ':' || (r).token), ', ' ORDER BY (r).lock, (r).ticket)
	FROM requests
	WHERE is_alive
		AND (r).state <> 'freed'),
	(SELECT string_agg(concat_ws(' ', key, attempt, '#' || lock || ':' || number, outcome), ', ' ORDER BY number)
	FROM runs),
	-- The epoch has one row, and no number is above the sequence.
	(SELECT count(*) = 1
		AND (SELECT last_value FROM holdfast_token) >= (SELECT coalesce(max(number), 0) FROM holdfast_request)
	FROM holdfast_epoch)
