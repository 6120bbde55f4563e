-- Serves a list of calls in one transaction. Clients send all their acquires, confirmations and releases this way.
--
-- Most of a call's cost lies in starting statements. So one statement serves all the usual calls of an action, and
-- usual_calls.sql says which those are. Every other call goes to its general function.

-- Returns the answer to each of the calls. Those for one lock are made in their order.
CREATE OR REPLACE FUNCTION @.holdfast_serve(calls jsonb)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	answers json[];
	c record;
BEGIN
	-- For a single call, the statements of a list save nothing on a free lock, and are wasted on a busy one.
	IF jsonb_array_length(calls) = 1 THEN
		RETURN json_build_array(@.holdfast_serve_one(calls->0));
	END IF;

	answers := array_fill(NULL::json, ARRAY[jsonb_array_length(calls)]);
	FOR c IN SELECT * FROM @.holdfast_serve_usual(calls) LOOP
		answers[c.place] := c.answer;
	END LOOP;
	FOR c IN
		SELECT * FROM jsonb_array_elements(calls) WITH ORDINALITY AS list (own, place)
		WHERE answers[place] IS NULL
		ORDER BY own->>'lock' COLLATE "C", place -- the order of the mutexes
	LOOP
		answers[c.place] := @.holdfast_serve_one(c.own);
	END LOOP;
	RETURN to_json(answers);
END
$body$;

-- Passes a call to its general function. A call is an object with an action and that function's arguments.
CREATE OR REPLACE FUNCTION @.holdfast_serve_one(c jsonb)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	action text := c->>'action';
	session text := c->>'session';
	lane bigint := c->>'lane';
	n bigint := c->>'n';
	lock text := c->>'lock';
BEGIN
	IF action = 'drop' THEN -- a cancellation, or the release of a grant without a key
		RETURN @.holdfast_release(session, lane, n, lock, (c->>'number')::bigint);
	ELSIF action = 'release' THEN -- of a run
		RETURN @.holdfast_release(session, lane, n, lock, (c->>'number')::bigint,
			CASE WHEN (c->>'failed')::boolean THEN 'failed' ELSE 'succeeded' END, (c->>'exit_code')::int, c->>'signal');
	ELSIF action = 'confirm' THEN
		RETURN @.holdfast_confirm(lock, (c->>'number')::bigint, (c->>'used')::boolean IS TRUE);
	ELSIF action IS DISTINCT FROM 'acquire' THEN
		RAISE invalid_parameter_value USING MESSAGE = format('holdfast: the action %L is unknown', action);
	ELSIF (c->>'watches_key')::boolean
		AND @.holdfast_runs_elsewhere(session, lane, n, lock, c->>'key')
	THEN
		RETURN json_build_object('state', 'running');
	END IF;
	RETURN @.holdfast_acquire(session, lane, n, lock,
		only_try => (c->>'only_try')::boolean IS TRUE,
		of_permits => coalesce((c->>'permits')::int, 1),
		shared => (c->>'shared')::boolean IS TRUE,
		awaits_limit => (c->>'awaits_limit')::boolean IS TRUE,
		max_hold_ms => (c->>'max_hold_ms')::bigint,
		of_kind => coalesce(c->>'kind', 'plain'),
		of_key => c->>'key',
		retry_failed => (c->>'retry_failed')::boolean IS TRUE,
		await_outcome => (c->>'await_outcome')::boolean IS TRUE,
		will_confirm => (c->>'will_confirm')::boolean IS NOT FALSE,
		remember_ms => (c->>'remember_ms')::bigint,
		of_schedule => coalesce(c->>'schedule', ''),
		of_origin => c->>'origin');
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
