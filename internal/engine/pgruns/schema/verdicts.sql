-- Judges how a grant has ended. These functions read no table, so the views show what a call will record.

-- Returns the cause if a grant is revoked at a time, and otherwise null.
CREATE OR REPLACE FUNCTION @.holdfast_revocation(r @.holdfast_request, at timestamptz)
RETURNS text LANGUAGE sql IMMUTABLE AS $body$
	SELECT CASE
		-- An operator's revocation counts whatever the clock says.
		WHEN r.revoked_by IS NOT NULL THEN 'operator'
		WHEN r.revoke_at <= at OR r.fence IS NOT NULL OR r.told IS NOT NULL THEN 'max-hold'
	END
$body$;

-- Reports whether a healthy grant that ends at a time belongs in the history.
CREATE OR REPLACE FUNCTION @.holdfast_is_long(r @.holdfast_request, at timestamptz)
RETURNS boolean LANGUAGE sql IMMUTABLE AS $body$
	SELECT at - r.since >= interval '10 s'
$body$;

-- Returns the run of a grant that ends at a time, or goes on if that is null. end_cause is null unless its session
-- has ended. The other arguments are what its holder reports, if anything.
CREATE OR REPLACE FUNCTION @.holdfast_judge(
	r @.holdfast_request,
	s @.holdfast_session,
	at timestamptz,
	end_cause text,
	reported text DEFAULT NULL,
	exit_code int DEFAULT NULL,
	signal text DEFAULT NULL)
RETURNS SETOF @.holdfast_outcome LANGUAGE sql STABLE AS $body$
	SELECT r.lock,
		r.key,
		CASE WHEN outcome = 'not-started' THEN 0 ELSE r.attempt END AS attempt,
		CASE WHEN outcome <> 'not-started' THEN r.number END AS number,
		outcome,
		coalesce(s.label, '') AS label,
		coalesce(s.host, '') AS host,
		r.schedule,
		r.remember,
		CASE WHEN outcome = 'not-started' THEN at ELSE r.started END AS started,
		CASE WHEN at < r.started THEN r.started ELSE at END AS ended,
		CASE WHEN at IS NOT NULL THEN now() + r.remember END AS forget,
		CASE WHEN outcome <> 'not-started' AND end_cause IS NULL THEN exit_code END,
		CASE WHEN outcome <> 'not-started' AND end_cause IS NULL THEN signal END,
		CASE WHEN outcome = 'lost' THEN coalesce(@.holdfast_revocation(r, at), end_cause) END AS cause,
		r.origin,
		outcome IN ('failed', 'lost', 'not-started') AS is_failing
	FROM (SELECT CASE
		WHEN at IS NULL THEN r.stage
		-- A holder that reports a success has worked, even if it did not confirm its run.
		WHEN r.stage = 'starting' AND (reported IS DISTINCT FROM 'succeeded' OR end_cause IS NOT NULL)
			THEN 'not-started'
		-- Once the session has ended, the lock may have had another holder.
		WHEN reported IS NULL OR end_cause IS NOT NULL THEN 'lost'
		-- A revoked holder releases its grant whatever became of the work.
		WHEN @.holdfast_revocation(r, at) IS NOT NULL THEN 'lost'
		ELSE reported
	END) AS verdict (outcome)
$body$;
