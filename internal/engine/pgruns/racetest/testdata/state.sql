-- What later calls can observe. The requests of a deleted session do not count, and a run whose
-- grant has ended is lost, whether or not a call has recorded that.
SELECT
	(SELECT string_agg(id, ' ' ORDER BY id) FROM holdfast_lock_session WHERE label <> 'another'),
	(SELECT string_agg(concat_ws(' ', lock, session, n, state, number, incarnation), ', ' ORDER BY lock, place)
	FROM holdfast_lock_request
	WHERE state IN ('held', 'waiting')
		AND session IN (SELECT id FROM holdfast_lock_session)),
	(SELECT string_agg(concat_ws(' ', key, attempt, number, CASE WHEN abandoned THEN 'lost' ELSE outcome END), ', ' ORDER BY number)
	FROM holdfast_run,
		LATERAL (SELECT ended IS NULL AND NOT holdfast_run_held(lock, number, false) AS abandoned) AS grants
	WHERE NOT (abandoned AND outcome = 'starting')),
	(SELECT string_agg(concat_ws(' ', name, number), ', ' ORDER BY name) FROM holdfast_lock WHERE number > 0)
