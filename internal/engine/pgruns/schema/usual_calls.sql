-- Serves many usual calls in one statement. A call is usual if its general function would find nothing to decide:
-- nobody else wants its lock, its session is alive, and its key has no past. Leaving a call out is always right.
--
-- Each function gets a list of calls, and the places of those that it may serve. They are for different locks, and
-- the caller has those mutexes. It returns the place and the answer of each call that it has served.
-- The tests are subqueries that cannot become joins, so they use an index whatever the size of the tables.

-- Grants idle exclusive locks, with new keys or none.
CREATE OR REPLACE FUNCTION @.holdfast_acquire_usual(calls jsonb, places bigint[])
RETURNS TABLE (place bigint, answer json) LANGUAGE plpgsql AS $body$
DECLARE
	next record := @.holdfast_next_token(); -- the locks differ, so their grants can share a number
	next_prefix text := next.prefix || 'x0.';
	at timestamptz := clock_timestamp();
BEGIN
	RETURN QUERY
	WITH usual AS (
		-- Of two requests on one lane, the earlier has been abandoned.
		SELECT DISTINCT ON (session, lane) *
		FROM ROWS FROM (jsonb_to_recordset(calls) AS (
			session text COLLATE "C", lane bigint, n bigint, lock text, permits int, shared boolean,
			max_hold_ms bigint, kind text, key text, will_confirm boolean, remember_ms bigint, schedule text,
			origin text)) WITH ORDINALITY AS c
		WHERE ordinality = ANY (places)
			AND coalesce(permits, 1) = 1
			AND shared IS NOT TRUE
			AND (SELECT true FROM @.holdfast_request WHERE lock = c.lock LIMIT 1) IS NULL
			AND (SELECT @.holdfast_is_fresh(s) FROM @.holdfast_session AS s WHERE id = c.session)
			AND (key IS NULL
				OR (coalesce(schedule, '') = ''
					AND (SELECT true FROM @.holdfast_outcome WHERE lock = c.lock AND key = c.key LIMIT 1) IS NULL
					AND (SELECT retired FROM @.holdfast_schedule WHERE lock = c.lock) IS NULL))
		ORDER BY session, lane, n DESC
	), raised AS (
		-- As in holdfast_raise_lane, a late copy raises nothing.
		INSERT INTO @.holdfast_lane AS last (session, lane, n)
		SELECT session, lane, n FROM usual
		ON CONFLICT (session, lane) DO UPDATE
		SET n = excluded.n,
			refusal = NULL,
			limit_in_use = NULL
		WHERE last.n < excluded.n
		RETURNING session, lane
	), new AS (
		SELECT * FROM usual WHERE ((session, lane) IN (TABLE raised)) IS TRUE
	), granted AS (
		INSERT INTO @.holdfast_request (session, lane, n, lock, state, since, ticket, kind, permits, is_shared,
			max_hold, revoke_at, number, token, token_prefix, slot, origin,
			key, remember, schedule, stage, attempt, started)
		SELECT session, lane, n, lock, 'held', at, 1, coalesce(kind, 'plain'), 1, false,
			max_hold, at + max_hold, next.number, next.number, next_prefix, 0, origin, run.*
		FROM new
		CROSS JOIN LATERAL (SELECT max_hold_ms * interval '1 ms') AS terms (max_hold)
		LEFT JOIN LATERAL (
			SELECT key, coalesce(remember_ms * interval '1 ms', @.holdfast_default_remember()), '',
				CASE WHEN will_confirm IS NOT FALSE THEN 'starting' ELSE 'running' END, 1, at AS started
		) AS run ON new.key IS NOT NULL
	)
	SELECT ordinality, json_build_object(
		'state', 'held',
		'number', next.number,
		'token_prefix', next_prefix,
		'attempt', CASE WHEN key IS NOT NULL THEN 1 END)
	FROM new;
END
$body$;

-- Begins runs whose keys have never failed to start.
CREATE OR REPLACE FUNCTION @.holdfast_confirm_usual(calls jsonb, places bigint[])
RETURNS TABLE (place bigint, answer json) LANGUAGE plpgsql AS $body$
DECLARE
	recorded json := json_build_object('state', 'recorded');
BEGIN
	RETURN QUERY
	WITH usual AS (
		SELECT ordinality, id
		FROM ROWS FROM (jsonb_to_recordset(calls) AS (lock text, number bigint, used boolean)) WITH ORDINALITY AS c,
			LATERAL (
				SELECT ctid AS id FROM @.holdfast_request AS r
				WHERE lock = c.lock
					AND state = 'held'
					AND number = c.number
					AND stage = 'starting'
					AND (SELECT ended IS NULL FROM @.holdfast_session WHERE id = r.session)
					AND (SELECT true FROM @.holdfast_outcome WHERE (lock, key, attempt) = (r.lock, r.key, 0)) IS NULL
				LIMIT 1) AS own
		WHERE ordinality = ANY (places)
			AND used
	), confirmed AS (
		-- Only a call with the mutex can change the request of a run.
		UPDATE @.holdfast_request SET stage = 'running' WHERE ctid = ANY (ARRAY(SELECT id FROM usual))
	)
	SELECT ordinality, recorded FROM usual;
END
$body$;

-- Ends exclusive grants that nobody awaits, and that leave no history. A run must be its key's first, and a success.
CREATE OR REPLACE FUNCTION @.holdfast_release_usual(calls jsonb, places bigint[])
RETURNS TABLE (place bigint, answer json) LANGUAGE plpgsql AS $body$
DECLARE
	at timestamptz := clock_timestamp();
	dropped json := json_build_object('state', 'over', 'was', 'held', 'is_lost', false);
	succeeded json := json_build_object('state', 'recorded', 'was', 'held', 'is_lost', false);
	done record;
BEGIN
	FOR done IN WITH usual AS (
		SELECT c.*, own.*
		FROM ROWS FROM (jsonb_to_recordset(calls) AS (
				action text, session text, lane bigint, n bigint, lock text, number bigint,
				failed boolean, exit_code int, signal text)) WITH ORDINALITY AS c,
			LATERAL (
				SELECT ctid AS id, r, (SELECT s FROM @.holdfast_session AS s WHERE id = c.session AND ended IS NULL)
				FROM @.holdfast_request AS r
				WHERE (session, lane, n) = (c.session, c.lane, c.n)
				LIMIT 1) AS own
		WHERE ordinality = ANY (places)
			AND (s).id IS NOT NULL
			AND ((r).lock, (r).state, (r).number) = (lock, 'held', number)
			AND (r).permits = 1
			AND NOT (r).is_shared
			AND (r).kind <> 'minimum'
			AND @.holdfast_revocation(r, at) IS NULL
			AND NOT @.holdfast_is_long(r, at)
			AND (SELECT true FROM @.holdfast_request WHERE lock = c.lock AND state = 'waiting' LIMIT 1) IS NULL
			AND ((r).kind = 'job' OR (SELECT true FROM @.holdfast_last_hold WHERE lock = c.lock) IS NULL)
			AND CASE WHEN action = 'drop' THEN (r).key IS NULL ELSE
				(r).stage = 'running'
				AND failed IS NOT TRUE
				AND (SELECT true FROM @.holdfast_outcome WHERE lock = c.lock AND key = (own.r).key LIMIT 1) IS NULL
				AND (SELECT true FROM @.holdfast_schedule WHERE lock = c.lock) IS NULL
			END
	), gone AS (
		-- The end of its session may just have removed a request without a run.
		DELETE FROM @.holdfast_request WHERE ctid = ANY (ARRAY(SELECT id FROM usual)) RETURNING lock
	), recorded AS (
		INSERT INTO @.holdfast_outcome
		SELECT run.*
		FROM usual, @.holdfast_judge(r, s, at, NULL, 'succeeded', exit_code, signal) AS run
		WHERE action = 'release'
	)
	SELECT ordinality, action, r, s FROM usual WHERE (lock COLLATE "C" IN (TABLE gone)) IS TRUE
	LOOP
		IF (done.r).kind = 'job' THEN
			PERFORM @.holdfast_note_last_hold(done.r, done.s, greatest((done.r).since, at));
		END IF;
		place := done.ordinality;
		answer := CASE done.action WHEN 'drop' THEN dropped ELSE succeeded END;
		RETURN NEXT;
	END LOOP;
END
$body$;
