-- What operators need besides the locks and runs: schedules, failures and revocations. @ stands
-- for the schema.
--
-- The rules:
--
--  1. Nothing here decides whether a key may run, so runs work without these tables.
--  2. Triggers keep the tables up to date. They run with their owner's rights, so they also follow
--     older clients, and roles that have no rights here.
--  3. A job's rows change only under its lock's row in holdfast_lock. The exceptions are that
--     anyone may delete forgotten rows, and note the end of a session.
--  4. A key counts as failed from a run that failed, was lost or did not start, until the key
--     succeeds, is dismissed or is forgotten.

-- A job that is declared or retired, or has had failures dismissed. It outlasts the runs.
CREATE TABLE @.holdfast_job (
	lock text COLLATE "C" NOT NULL,
	cron text NOT NULL DEFAULT '',
	time_zone text NOT NULL DEFAULT '',
	every_ms bigint NOT NULL DEFAULT 0,
	grace_ms bigint NOT NULL DEFAULT 0, -- 0 with cron: automatic
	failures text NOT NULL DEFAULT '', -- or 'per-key' or 'until-success'
	since timestamptz, -- the last success, or else the declaration; null unless it is declared
	succeeded boolean NOT NULL DEFAULT false, -- since is a success
	restarted timestamptz, -- earlier occurrences are not expected
	retired timestamptz,
	dismissed bigint NOT NULL DEFAULT 0, -- runs up to this number do not count as failed
	followed bigint NOT NULL DEFAULT 0 -- this row reflects the runs up to this number
);
-- Further columns of holdfast_run, whose own cannot change. A run need not have a row.
CREATE TABLE @.holdfast_job_note (
	lock text COLLATE "C" NOT NULL,
	number bigint NOT NULL,
	origin text, -- the schema or search path of the client's address
	lost timestamptz, -- when its session ended
	cause text, -- why it was lost
	dismissed boolean NOT NULL DEFAULT false
);
-- Keys whose work could not start. They stay free.
CREATE TABLE @.holdfast_job_unstarted (
	lock text COLLATE "C" NOT NULL,
	key text COLLATE "C" NOT NULL,
	label text NOT NULL,
	host text NOT NULL,
	reason text NOT NULL,
	ended timestamptz NOT NULL,
	forget timestamptz NOT NULL
);
-- A maximum hold is a revocation that is due later.
CREATE TABLE @.holdfast_job_revocation (
	lock text COLLATE "C" NOT NULL,
	number bigint NOT NULL,
	session text COLLATE "C" NOT NULL,
	lane bigint NOT NULL,
	n bigint NOT NULL,
	due timestamptz NOT NULL,
	cause text NOT NULL CHECK (cause IN ('operator', 'max-hold')),
	revoked_by text NOT NULL,
	fence bigint, -- the number of the revocation token
	told timestamptz -- the first keepalive that left the grant out
);
ALTER TABLE @.holdfast_job ADD PRIMARY KEY (lock);
ALTER TABLE @.holdfast_job_note ADD PRIMARY KEY (lock, number);
ALTER TABLE @.holdfast_job_unstarted ADD PRIMARY KEY (lock, key);
ALTER TABLE @.holdfast_job_revocation ADD PRIMARY KEY (lock, number);
CREATE INDEX holdfast_job_unstarted_expiry ON @.holdfast_job_unstarted (forget);
-- With these, finding the failed keys does not read a job's successes.
CREATE INDEX holdfast_job_failed_runs ON @.holdfast_run (lock, number) WHERE outcome <> 'succeeded';
CREATE INDEX holdfast_job_retried_runs ON @.holdfast_run (lock, number) WHERE attempt > 1;
CREATE INDEX holdfast_job_dismissed_runs ON @.holdfast_job_note (lock) WHERE dismissed;

-- Locks a lock's row, and records the loss of a holder that has died.
CREATE FUNCTION @.holdfast_job_enter(of_lock text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	newest @.holdfast_run;
BEGIN
	PERFORM @.holdfast_lock_durably();
	INSERT INTO @.holdfast_lock VALUES (of_lock, 0) ON CONFLICT DO NOTHING;
	PERFORM FROM @.holdfast_lock WHERE name = of_lock FOR UPDATE;
	PERFORM @.holdfast_lock_advance(of_lock, '');
	SELECT * INTO newest FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 1;
	IF FOUND AND newest.ended IS NULL AND NOT @.holdfast_run_held(of_lock, newest.number, false) THEN
		PERFORM @.holdfast_run_end(of_lock, newest.number, 'lost', NULL, NULL);
	END IF;
END
$body$;

-- Stores a schedule. With if_new, it leaves a declared or retired job as it is. Occurrences before
-- restart, which may be null, are not expected. The caller has locked the lock's row.
CREATE FUNCTION @.holdfast_job_declare(of_lock text, new_cron text, new_zone text, new_every_ms bigint, new_grace_ms bigint, new_failures text,
	if_new boolean, restart timestamptz) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	j @.holdfast_job;
	success timestamptz;
BEGIN
	INSERT INTO @.holdfast_job (lock) VALUES (of_lock) ON CONFLICT DO NOTHING;
	SELECT * INTO STRICT j FROM @.holdfast_job WHERE lock = of_lock;
	IF if_new AND (j.since IS NOT NULL OR j.retired IS NOT NULL) THEN
		RETURN;
	END IF;
	-- A repeated declaration keeps its time, or each deployment would hide a stopped job.
	IF j.since IS NULL THEN
		SELECT ended INTO success FROM @.holdfast_run
		WHERE lock = of_lock AND outcome = 'succeeded' AND forget > now() AND j.retired IS NULL ORDER BY number DESC LIMIT 1;
		j.since := coalesce(success, restart, now());
		j.succeeded := success IS NOT NULL;
	END IF;
	UPDATE @.holdfast_job SET cron = new_cron, time_zone = new_zone, every_ms = new_every_ms, grace_ms = new_grace_ms, failures = new_failures,
		since = j.since, succeeded = j.succeeded, restarted = coalesce(restart, restarted), retired = NULL,
		-- An operator's new rule for failures applies only to later successes.
		followed = CASE WHEN if_new THEN followed ELSE @.holdfast_job_last_ended(of_lock) END
	WHERE lock = of_lock;
END
$body$;

-- Brings a job's row up to date with its runs. Repeating it changes nothing.
CREATE FUNCTION @.holdfast_job_follow(of_lock text) RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	j @.holdfast_job;
	r @.holdfast_run;
	parts text[];
	last_ended bigint := @.holdfast_job_last_ended(of_lock);
BEGIN
	SELECT * INTO r FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 1;
	parts := regexp_match(r.schedule, '^TZ=([^ ]+) (.+)');
	IF parts IS NOT NULL THEN
		-- The occurrences are expected since the first of the recent runs that had this schedule.
		IF NOT EXISTS (SELECT FROM @.holdfast_job WHERE lock = of_lock) THEN
			SELECT min(started) INTO r.started FROM (SELECT * FROM @.holdfast_run WHERE lock = of_lock ORDER BY number DESC LIMIT 64) AS recent WHERE schedule = r.schedule;
		END IF;
		PERFORM @.holdfast_job_declare(of_lock, parts[2], parts[1], 0, 0, '', true, r.started);
	ELSE
		-- Only a run without a schedule ends a retirement, because a crontab line often outlives it.
		UPDATE @.holdfast_job SET retired = NULL WHERE lock = of_lock AND retired < r.started;
	END IF;
	SELECT * INTO j FROM @.holdfast_job WHERE lock = of_lock AND followed < last_ended;
	IF NOT FOUND THEN
		RETURN;
	END IF;
	SELECT * INTO r FROM @.holdfast_run WHERE lock = of_lock AND number > j.followed AND outcome = 'succeeded' ORDER BY number DESC LIMIT 1;
	IF FOUND AND j.since IS NOT NULL THEN
		j.since := r.ended;
		j.succeeded := true;
	END IF;
	IF j.retired IS NOT NULL THEN
		j.dismissed := last_ended;
	ELSIF FOUND AND (j.failures = 'until-success' OR j.failures = '' AND r.schedule <> '') THEN
		j.dismissed := greatest(j.dismissed, r.number);
		DELETE FROM @.holdfast_job_unstarted WHERE lock = of_lock;
	END IF;
	UPDATE @.holdfast_job SET since = j.since, succeeded = j.succeeded, dismissed = j.dismissed, followed = last_ended WHERE lock = of_lock;
END
$body$;

-- Stops counting one key as failed, or all if of_key is empty. It returns their number, or null if
-- there is no such job.
CREATE FUNCTION @.holdfast_job_dismiss(of_lock text, of_key text) RETURNS bigint LANGUAGE plpgsql AS $body$
DECLARE
	keys bigint;
BEGIN
	IF @.holdfast_job_status(of_lock, 0) IS NULL THEN
		RETURN NULL;
	END IF;
	PERFORM @.holdfast_job_enter(of_lock);
	SELECT count(*) INTO keys FROM @.holdfast_job_failures(of_lock) WHERE of_key IN ('', key);
	DELETE FROM @.holdfast_job_unstarted WHERE lock = of_lock AND of_key IN ('', key);
	IF of_key = '' THEN
		INSERT INTO @.holdfast_job (lock, dismissed) VALUES (of_lock, @.holdfast_job_last_ended(of_lock))
		ON CONFLICT (lock) DO UPDATE SET dismissed = excluded.dismissed;
	ELSE
		INSERT INTO @.holdfast_job_note (lock, number, dismissed)
		SELECT lock, number, true FROM @.holdfast_run WHERE lock = of_lock AND key = of_key AND outcome IN ('failed', 'lost')
		ON CONFLICT (lock, number) DO UPDATE SET dismissed = true;
	END IF;
	RETURN keys;
END
$body$;

-- Removes a job's schedule and dismisses its failures. It returns false if there is no such job.
CREATE FUNCTION @.holdfast_job_retire(of_lock text) RETURNS boolean LANGUAGE plpgsql AS $body$
BEGIN
	IF @.holdfast_job_dismiss(of_lock, '') IS NULL THEN
		RETURN false;
	END IF;
	UPDATE @.holdfast_job SET cron = '', time_zone = '', every_ms = 0, grace_ms = 0, failures = '',
		since = NULL, succeeded = false, restarted = NULL, retired = clock_timestamp()
	WHERE lock = of_lock;
	RETURN true;
END
$body$;

-- Records that the work for a key could not start. A job keeps the newest 64 such keys. The caller
-- has locked the lock's row.
CREATE FUNCTION @.holdfast_job_start_failed(of_lock text, of_key text, new_label text, new_host text, new_reason text, keep_for interval)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	IF EXISTS (SELECT FROM @.holdfast_run WHERE lock = of_lock AND key = of_key AND outcome = 'succeeded' AND forget > now()) THEN
		RETURN; -- another host has done the work
	END IF;
	UPDATE @.holdfast_job SET retired = NULL WHERE lock = of_lock AND retired IS NOT NULL;
	DELETE FROM @.holdfast_job_unstarted WHERE lock = of_lock AND key NOT IN (
		SELECT key FROM @.holdfast_job_unstarted WHERE lock = of_lock AND key <> of_key ORDER BY ended DESC LIMIT 63);
	INSERT INTO @.holdfast_job_unstarted VALUES (of_lock, of_key, new_label, new_host, new_reason, clock_timestamp(), clock_timestamp() + keep_for);
	DELETE FROM @.holdfast_job_unstarted WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM @.holdfast_job_unstarted WHERE forget <= now() ORDER BY forget LIMIT 20 FOR UPDATE SKIP LOCKED));
END
$body$;
