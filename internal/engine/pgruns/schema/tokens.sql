-- Numbers the grants of all locks with one sequence. A failover or a restore can lose its last numbers, so
-- whenever that may have happened, the sequence jumps to a new base, which comes from the time.

-- Changes with each start of the server, and so with each failover and each restored disk snapshot. The table's
-- file changes with a restored dump, with a TRUNCATE, and in a copy of the database.
CREATE OR REPLACE FUNCTION @.holdfast_home()
RETURNS text LANGUAGE sql STABLE AS $body$
	SELECT concat_ws(' ',
		(date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint,
		pg_relation_filepath('@.holdfast_epoch'))
$body$;

-- Moves the sequence above all numbers that may have been lost. The first call also chooses the domain.
CREATE OR REPLACE FUNCTION @.holdfast_raise_base()
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	elapsed_ms bigint := floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint - 1735689600000;
	-- The days since 2025-01-01 are above 48 bits, and the milliseconds of the day above 21 bits. No database
	-- grants 2 million locks in a millisecond. Without the 0, a clock that was reset to 1970 would add decades.
	time_base bigint := greatest((elapsed_ms / 86400000 << 48) + (elapsed_ms % 86400000 << 21), 0);
	one_minute CONSTANT bigint := 60000::bigint << 21;
	gate_domains text[];
	epoch @.holdfast_epoch;
BEGIN
	-- If a restore or a replication has added a row, the domain stays that this gate knows, or else the older one.
	IF has_table_privilege(to_regclass('@.holdfast_gate'), 'SELECT') THEN
		gate_domains := ARRAY(SELECT DISTINCT active FROM @.holdfast_gate);
	END IF;
	SELECT * INTO epoch FROM @.holdfast_epoch ORDER BY domain = ANY (gate_domains) DESC, created LIMIT 1;
	IF NOT FOUND THEN
		epoch.domain := replace(gen_random_uuid()::text, '-', '');
	END IF;
	epoch.created := least(epoch.created, now()); -- a migrated domain that was never used has infinity

	-- A base that is ahead of the clock keeps its lead, so that it also passes the later bases that were lost.
	SELECT greatest(time_base, nextval('@.holdfast_token'), max(base + CASE
		WHEN time_base > raised_at THEN time_base - raised_at
		ELSE one_minute -- the clock is behind
	END))
	INTO epoch.base
	FROM @.holdfast_epoch;
	epoch.raised_at := time_base;
	epoch.raised := clock_timestamp();
	epoch.home := @.holdfast_home();
	epoch.incarnation := left(replace(gen_random_uuid()::text, '-', ''), 16);

	DELETE FROM @.holdfast_epoch WHERE true; -- some servers refuse a DELETE without a condition
	INSERT INTO @.holdfast_epoch SELECT epoch.*;
	PERFORM setval('@.holdfast_token', epoch.base);
END
$body$;

-- Returns the number near which the sequence must be at a time. A restore that fails is rolled back, except that it
-- has set the sequence back, and leaves no other trace. So the sequence keeps up with the clock, at one number for each
-- microsecond, and a value from a dump is too old. That is so slow that a standby's clock may still be far behind.
CREATE OR REPLACE FUNCTION @.holdfast_pace(epoch @.holdfast_epoch, at timestamptz)
RETURNS bigint LANGUAGE sql IMMUTABLE AS $body$
	SELECT epoch.base + (date_part('epoch', at - epoch.raised) * 1000000)::bigint
$body$;

-- Moves the sequence up to its pace, unless another call has done that.
CREATE OR REPLACE FUNCTION @.holdfast_catch_up(epoch @.holdfast_epoch)
RETURNS void LANGUAGE plpgsql AS $body$
DECLARE
	pace bigint;
BEGIN
	PERFORM pg_advisory_xact_lock(@.holdfast_mutex(''));
	pace := @.holdfast_pace(epoch, clock_timestamp());
	IF nextval('@.holdfast_token') < pace - 25000 THEN -- other calls cannot take so many numbers meanwhile
		PERFORM setval('@.holdfast_token', pace);
	END IF;
	-- Other calls must not wait for this one's commit. The exception releases the mutex, and does not undo setval.
	RAISE SQLSTATE 'ZHE00';
EXCEPTION WHEN SQLSTATE 'ZHE00' THEN
	NULL;
END
$body$;

-- Returns a number above all earlier ones, and the current base. The prefix is the text of a token with that
-- number, up to its mode.
CREATE OR REPLACE FUNCTION @.holdfast_next_token(OUT number bigint, OUT base bigint, OUT prefix text)
LANGUAGE plpgsql AS $body$
DECLARE
	epochs @.holdfast_epoch[];
	began timestamptz := clock_timestamp();
	has_turn boolean := false;
BEGIN
	LOOP
		number := nextval('@.holdfast_token');
		epochs := ARRAY(SELECT e FROM @.holdfast_epoch AS e);
		base := epochs[1].base;

		IF cardinality(epochs) = 1
			AND epochs[1].home = @.holdfast_home()
			AND number > base
		THEN
			-- No restore follows its dump within these 50 ms.
			EXIT WHEN (number < @.holdfast_pace(epochs[1], began) - 50000) IS NOT TRUE;
			PERFORM @.holdfast_catch_up(epochs[1]);
			began := least(began, clock_timestamp()); -- or this would go on for as long as the clock was set back
		ELSIF has_turn THEN
			PERFORM @.holdfast_raise_base();
		ELSE
			-- Calls take turns, or one could lower the sequence again. The one before may have raised the base.
			PERFORM pg_advisory_xact_lock(@.holdfast_mutex('')); -- no lock has this name
			has_turn := true;
		END IF;
	END LOOP;
	prefix := concat(number, chr(64), epochs[1].domain, '.', epochs[1].incarnation, '.');
END
$body$;
