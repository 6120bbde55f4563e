-- Serves a list of calls in one transaction. Clients send all their acquires, confirmations and releases this way.
--
-- Most of a call's cost lies in starting statements. So one statement serves all the usual calls of an action, and
-- usual_calls.sql says which those are. Every other call goes to its general function.

-- Returns the answer to each of the calls. A call is an object with an action and the arguments that are read below.
-- Those for one lock are made in their order.
CREATE OR REPLACE FUNCTION @.holdfast_serve(calls jsonb)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	answers json[] := array_fill(NULL::json, ARRAY[jsonb_array_length(calls)]);
	usual record;
	c record;
	left_count int := cardinality(answers);
BEGIN
	-- For a single call, the attempt would cost more on a busy lock than it saves on a free one.
	IF left_count > 1 THEN
		FOR usual IN SELECT * FROM @.holdfast_serve_usual(calls) LOOP
			answers[usual.place] := usual.answer;
			left_count := left_count - 1;
		END LOOP;
	END IF;
	IF left_count = 0 THEN
		RETURN to_json(answers);
	END IF;

	FOR c IN
		SELECT *
		FROM ROWS FROM (jsonb_to_recordset(calls) AS (
			action text, session text, lane bigint, n bigint, lock text,
			only_try boolean, permits int, shared boolean, awaits_limit boolean, max_hold_ms bigint, kind text,
			key text, retry_failed boolean, await_outcome boolean, watches_key boolean, will_confirm boolean,
			remember_ms bigint, schedule text, origin text,
			number bigint, used boolean, failed boolean, exit_code int, signal text)) WITH ORDINALITY
		WHERE answers[ordinality] IS NULL
		ORDER BY lock COLLATE "C", ordinality -- the order of the mutexes
	LOOP
		CASE c.action
		WHEN 'acquire' THEN
			IF c.watches_key
				AND @.holdfast_runs_elsewhere(c.session, c.lane, c.n, c.lock, c.key)
			THEN
				answers[c.ordinality] := json_build_object('state', 'running');
			ELSE
				answers[c.ordinality] := @.holdfast_acquire(c.session, c.lane, c.n, c.lock, c.only_try IS TRUE,
					coalesce(c.permits, 1), c.shared IS TRUE, c.awaits_limit IS TRUE, c.max_hold_ms,
					coalesce(c.kind, 'plain'), c.key, c.retry_failed IS TRUE, c.await_outcome IS TRUE,
					c.will_confirm IS NOT FALSE, c.remember_ms, coalesce(c.schedule, ''), c.origin);
			END IF;
		WHEN 'drop' THEN -- a cancellation, or the release of a grant without a key
			answers[c.ordinality] := @.holdfast_release(c.session, c.lane, c.n, c.lock, c.number);
		WHEN 'confirm' THEN
			answers[c.ordinality] := @.holdfast_confirm(c.lock, c.number, c.used IS TRUE);
		WHEN 'release' THEN -- of a run
			answers[c.ordinality] := @.holdfast_release(c.session, c.lane, c.n, c.lock, c.number,
				CASE WHEN c.failed THEN 'failed' ELSE 'succeeded' END, c.exit_code, c.signal);
		END CASE;
	END LOOP;
	RETURN to_json(answers);
END
$body$;

-- Serves the usual calls of a list, and returns their places in it with their answers.
CREATE OR REPLACE FUNCTION @.holdfast_serve_usual(calls jsonb)
RETURNS TABLE (place bigint, answer json) LANGUAGE plpgsql AS $body$
DECLARE
	may_hurry boolean := @.holdfast_may_hurry();
	first record; -- the first call for a lock
	drops bigint[];
	acquires bigint[];
	confirmations bigint[];
	releases bigint[];
BEGIN
	PERFORM @.holdfast_begin();

	-- This stops at a busy mutex, for which the general function need not always wait. If it does wait, this
	-- transaction has no mutex that comes later in the order.
	FOR first IN
		SELECT DISTINCT ON (lock) *
		FROM ROWS FROM (jsonb_to_recordset(calls) AS (lock text COLLATE "C", action text)) WITH ORDINALITY
		WHERE lock IS NOT NULL
		ORDER BY lock, ordinality
	LOOP
		EXIT WHEN NOT pg_try_advisory_xact_lock(@.holdfast_mutex(first.lock));
		CASE first.action
		WHEN 'drop' THEN drops := drops || first.ordinality;
		WHEN 'acquire' THEN acquires := acquires || first.ordinality;
		WHEN 'confirm' THEN confirmations := confirmations || first.ordinality;
		WHEN 'release' THEN releases := releases || first.ordinality;
		END CASE;
	END LOOP;

	-- These are later statements, so they see all that was committed under the mutexes.
	IF acquires IS NOT NULL THEN
		RETURN QUERY SELECT * FROM @.holdfast_acquire_usual(calls, acquires);
	END IF;
	IF confirmations IS NOT NULL THEN
		RETURN QUERY SELECT * FROM @.holdfast_confirm_usual(calls, confirmations);
	END IF;
	IF drops || releases IS NOT NULL THEN
		RETURN QUERY SELECT * FROM @.holdfast_release_usual(calls, drops || releases);
	END IF;
	IF releases IS NOT NULL THEN
		PERFORM @.holdfast_forget(cardinality(releases));
	END IF;

	-- Plain releases do not wait for the disk. A general call that follows turns that on again.
	IF may_hurry
		AND coalesce(acquires, confirmations, releases) IS NULL
	THEN
		PERFORM set_config('synchronous_commit', 'off', true);
	END IF;
END
$body$;
