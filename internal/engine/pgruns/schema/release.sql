-- Ends requests and grants.

-- Cancels a request, or releases its grant. It can be repeated, and may arrive before its request.
--
-- of_lock may be null if the client does not know it. A holder passes its grant's number, and with a run it also
-- reports 'succeeded' or 'failed'. The state is 'recorded' if the run has that outcome, and otherwise 'over'. The
-- answer also tells what the request was, why its grant was lost, and whether its session has ended.
CREATE OR REPLACE FUNCTION @.holdfast_release(
	of_session text,
	of_lane bigint,
	of_n bigint,
	of_lock text,
	of_number bigint DEFAULT NULL,
	reported text DEFAULT NULL,
	exit_code int DEFAULT NULL,
	signal text DEFAULT NULL)
RETURNS json LANGUAGE plpgsql AS $body$
DECLARE
	may_hurry boolean := @.holdfast_may_hurry();
	s @.holdfast_session;
	gone @.holdfast_request;
	ending record; -- the result of holdfast_finish
BEGIN
	PERFORM @.holdfast_begin();
	of_lock := coalesce(of_lock, @.holdfast_find_lock(of_session, of_lane, of_n));
	PERFORM pg_advisory_xact_lock(@.holdfast_mutex(of_lock));

	SELECT * INTO s FROM @.holdfast_session WHERE id = of_session;
	DELETE FROM @.holdfast_request
	WHERE (session, lane, n) = (of_session, of_lane, of_n)
	RETURNING * INTO gone;

	IF FOUND THEN
		ending := @.holdfast_finish(gone, s, reported, exit_code, signal);
		PERFORM @.holdfast_settle(of_lock);
	ELSE
		-- If the request has not arrived yet, this refuses it.
		IF s.id IS NOT NULL THEN
			PERFORM @.holdfast_raise_lane(of_session, of_lane, of_n);
		END IF;
		-- A repeated call gets the same answer. The row lock is a write, so that answer is durable too.
		SELECT
			(SELECT outcome FROM @.holdfast_outcome WHERE lock = of_lock AND number = of_number LIMIT 1 FOR KEY SHARE),
			(SELECT cause FROM @.holdfast_ending WHERE lock = of_lock AND number = of_number AND is_loss) AS loss,
			false AS is_plain
		INTO ending;
	END IF;

	-- A plain release does not wait for the disk. If a crash undoes it, the next keepalive lists the grant, and the
	-- client releases it again. A cancellation must wait, because no keepalive lists a waiter.
	IF ending.is_plain
		AND gone.number = of_number
		AND may_hurry
	THEN
		PERFORM set_config('synchronous_commit', 'off', true);
	END IF;

	RETURN json_build_object(
		'state', CASE WHEN ending.outcome IN ('succeeded', 'failed') THEN 'recorded' ELSE 'over' END,
		'was', gone.state,
		'cause', ending.loss,
		'is_lost', s.id IS NULL OR s.ended IS NOT NULL);
END
$body$;

-- Returns the lock of a request. If the request has not arrived, it never will take effect.
CREATE OR REPLACE FUNCTION @.holdfast_find_lock(of_session text, of_lane bigint, of_n bigint)
RETURNS text LANGUAGE plpgsql AS $body$
DECLARE
	lock_name text := (SELECT lock FROM @.holdfast_request WHERE (session, lane, n) = (of_session, of_lane, of_n));
BEGIN
	IF lock_name IS NOT NULL THEN
		RETURN lock_name;
	END IF;
	-- If the request is arriving, this waits for it.
	PERFORM @.holdfast_raise_lane(id, of_lane, of_n) FROM @.holdfast_session WHERE id = of_session;
	RETURN (SELECT lock FROM @.holdfast_request WHERE (session, lane, n) = (of_session, of_lane, of_n));
END
$body$;

-- Records the end of a grant, however it has ended. s is its session, and the other arguments are what its holder
-- reports. It returns the outcome of its run and the cause of its loss, if any. A grant is plain if it has neither,
-- and was too short for the history.
CREATE OR REPLACE FUNCTION @.holdfast_finish(
	r @.holdfast_request,
	s @.holdfast_session,
	reported text DEFAULT NULL,
	exit_code int DEFAULT NULL,
	signal text DEFAULT NULL,
	OUT outcome text,
	OUT loss text,
	OUT is_plain boolean)
LANGUAGE plpgsql AS $body$
DECLARE
	end_cause text := CASE WHEN s.id IS NULL THEN 'expired' ELSE s.end_cause END; -- null while the session is alive
	at timestamptz := greatest(r.since, coalesce(s.ended, clock_timestamp()));
	run @.holdfast_outcome;
BEGIN
	IF r.state <> 'held'
		OR r.kind = 'minimum' -- it only keeps a job's lock closed, and is meant to expire
	THEN
		loss := CASE WHEN r.state = 'freed' THEN @.holdfast_revocation(r, at) END;
		RETURN;
	END IF;

	IF r.stage IN ('starting', 'running') THEN
		SELECT * INTO run FROM @.holdfast_judge(r, s, at, end_cause, reported, exit_code, signal);
		PERFORM @.holdfast_record(run);
		outcome := run.outcome;
	END IF;

	loss := coalesce(@.holdfast_revocation(r, at), nullif(end_cause, 'ended'));
	IF loss IS NOT NULL
		OR @.holdfast_is_long(r, at)
	THEN
		PERFORM @.holdfast_add_ending(r, s, at, loss);
	ELSE
		is_plain := r.key IS NULL;
	END IF;

	IF r.kind = 'job' THEN
		PERFORM @.holdfast_note_last_hold(r, s, at);
	ELSE
		UPDATE @.holdfast_last_hold SET last_number = greatest(last_number, r.number) WHERE lock = r.lock;
	END IF;
END
$body$;
