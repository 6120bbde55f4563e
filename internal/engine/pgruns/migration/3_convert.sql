-- Turns the table of runs into that of outcomes. It may be large, so its rows stay where they are.

-- Earlier releases had only some of these tables. Empty ones let the rest treat all releases alike.
CREATE TABLE IF NOT EXISTS @.holdfast_lock_domain (version int, domain text, incarnation text, base bigint, home text);
CREATE TABLE IF NOT EXISTS @.holdfast_lock (name text, number bigint);
CREATE TABLE IF NOT EXISTS @.holdfast_lock_session (
	id text, ttl interval, heard timestamptz, channel text, label text, host text);
CREATE TABLE IF NOT EXISTS @.holdfast_lock_request (
	session text, lane bigint, n bigint, state text, lock text, place bigint, number bigint, incarnation text,
	since timestamptz);
CREATE TABLE IF NOT EXISTS @.holdfast_job (
	lock text, cron text, time_zone text, every_ms bigint, grace_ms bigint, failures text, since timestamptz,
	succeeded boolean, restarted timestamptz, retired timestamptz, dismissed bigint, followed bigint);
CREATE TABLE IF NOT EXISTS @.holdfast_job_note (
	lock text, number bigint, origin text, lost timestamptz, cause text, dismissed boolean);
CREATE TABLE IF NOT EXISTS @.holdfast_job_unstarted (
	lock text, key text, label text, host text, reason text, ended timestamptz, forget timestamptz);
CREATE TABLE IF NOT EXISTS @.holdfast_job_revocation (lock text, number bigint, due timestamptz, cause text);

IF EXISTS (SELECT FROM @.holdfast_lock_domain WHERE version <> 2) THEN
	RAISE 'the lock tables do not have version 2 or %: use a release that matches them', {{migration}};
END IF;
-- A snapshot from before the tables were locked could lack the last grants and runs.
IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted')
	AND EXISTS (SELECT FROM @.holdfast_lock WHERE number > 0)
THEN
	RAISE 'nothing was changed, because the engine''s migration needs the isolation level read committed; begin its '
		'transaction with: SET TRANSACTION ISOLATION LEVEL READ COMMITTED';
END IF;

DROP FUNCTION IF EXISTS @.holdfast_job_observe() CASCADE; -- with its triggers

IF to_regclass('@.holdfast_run') IS NOT NULL THEN
	DECLARE
		is_replicated boolean := current_setting('holdfast.publish', true) IS NOT DISTINCT FROM 'on'
			OR current_setting('holdfast.subscriber', true) IS NOT DISTINCT FROM 'on';
		old_constraint name;
		-- The old rows get the column's default without a write. A logical replica would not learn of that.
		are_most_failing boolean := NOT is_replicated
			AND (SELECT 2 * count(*) FILTER (WHERE outcome IN ('failed', 'lost')) > count(*) FROM @.holdfast_run);
	BEGIN
		existing_relations := array_remove(existing_relations, to_regclass('@.holdfast_run')::oid); -- it gets rights
		DROP INDEX IF EXISTS @.holdfast_run_order, @.holdfast_run_expiry,
			@.holdfast_job_failed_runs, @.holdfast_job_retried_runs;
		ALTER TABLE @.holdfast_run RENAME TO holdfast_outcome;
		ALTER TABLE @.holdfast_outcome
			DROP CONSTRAINT IF EXISTS holdfast_run_outcome_check,
			ALTER lock RESET (n_distinct),
			ALTER number DROP NOT NULL,
			ADD cause text,
			ADD origin text;
		EXECUTE format('ALTER TABLE @.holdfast_outcome ADD is_failing boolean NOT NULL DEFAULT %L', are_most_failing);
		ALTER TABLE @.holdfast_outcome ALTER is_failing SET DEFAULT false;
		FOR old_constraint IN
			SELECT conname FROM pg_constraint
			WHERE conrelid = to_regclass('@.holdfast_outcome')
				AND starts_with(conname, 'holdfast_run_')
		LOOP
			EXECUTE format('ALTER TABLE @.holdfast_outcome RENAME CONSTRAINT %I TO %I',
				old_constraint, replace(old_constraint, 'holdfast_run_', 'holdfast_outcome_'));
		END LOOP;
	END;

	IF current_setting('holdfast.subscriber', true) IS DISTINCT FROM 'on' THEN
{{migration/3_outcomes}}
	ELSE
		-- The publisher's migration sends the ends of these runs. Until then, they must only fit the columns.
		UPDATE @.holdfast_outcome SET ended = started, forget = now() + remember WHERE ended IS NULL;
	END IF;
	ALTER TABLE @.holdfast_outcome ALTER ended SET NOT NULL, ALTER forget SET NOT NULL;
END IF;
