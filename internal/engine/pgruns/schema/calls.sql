-- What all calls have in common.

-- Begins a call that may write.
CREATE OR REPLACE FUNCTION @.holdfast_begin()
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	-- With one snapshot for the whole transaction, a mutex would protect nothing.
	IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
		RAISE serialization_failure USING MESSAGE = 'holdfast: the engine must be called at read committed';
	END IF;

	-- The client acts on the answer, so the commit must be durable.
	IF current_setting('synchronous_commit') IN ('off', 'local') THEN
		-- A plain release in this transaction may have turned off a stronger setting, such as remote_apply.
		IF set_config('synchronous_commit', NULL, true) IN ('off', 'local') THEN
			PERFORM set_config('synchronous_commit', 'on', true);
		END IF;
	END IF;
END
$body$;

-- Reports whether the transaction so far can do without a durable commit. An earlier call that needs one has
-- written, and has turned that on.
CREATE OR REPLACE FUNCTION @.holdfast_may_hurry()
RETURNS boolean LANGUAGE sql AS $body$
	SELECT current_setting('synchronous_commit') = 'off' OR pg_current_xact_id_if_assigned() IS NULL
$body$;

-- Returns the key of a lock's mutex, which is an advisory lock of the transaction. The seed keeps it apart from
-- an application's own hash of the name, and from an engine in another schema.
CREATE OR REPLACE FUNCTION @.holdfast_mutex(of_lock text)
RETURNS bigint LANGUAGE sql IMMUTABLE AS $body$
	SELECT hashtextextended(of_lock COLLATE "C", hashtext('@' COLLATE "C"))
$body$;

-- Writes records to the database's log. Only the first ten are read, so the others may be null.
CREATE OR REPLACE FUNCTION @.holdfast_log(VARIADIC records json[])
RETURNS void LANGUAGE plpgsql
	SET client_min_messages = warning -- clients take a notice for the sign of an unconfirmed commit
AS $body$
DECLARE
	shown int := least(coalesce(cardinality(records), 0), 10);
	-- JSON escapes only the control characters below the space. Backslashes trouble migration tools.
	unprintable text := replace('[~u007f-~u009f~u2028-~u202e~u2066-~u2069]', '~', chr(92));
	line text;
BEGIN
	-- In SQL_ASCII, the other ranges would match single bytes of a character.
	IF current_setting('server_encoding') = 'SQL_ASCII' THEN
		unprintable := chr(127);
	END IF;

	FOR i IN 1 .. shown LOOP
		line := left(json_strip_nulls(records[i])::text, -1) || ',"database":' || to_json(current_database()::text);
		IF i = shown
			AND cardinality(records) > shown
		THEN
			line := line || ',"omitted":' || (cardinality(records) - shown);
		END IF;
		RAISE LOG 'holdfast: %', regexp_replace(line || '}', unprintable, '_', 'g');
	END LOOP;
END
$body$;

-- Returns the length of a hold for the log.
CREATE OR REPLACE FUNCTION @.holdfast_seconds(length interval)
RETURNS numeric LANGUAGE sql IMMUTABLE AS $body$
	SELECT round(greatest(extract(epoch FROM length), 0)::numeric, 3)
$body$;

-- Subscribes the connection to a client's channel. Each LISTEN that a client sent itself would add an entry to
-- pg_stat_statements.
CREATE OR REPLACE FUNCTION @.holdfast_listen(channel text)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	EXECUTE format('LISTEN %I', channel);
END
$body$;

-- Writes, but changes nothing. A client learns from the commit whether this server can make a grant durable.
CREATE OR REPLACE FUNCTION @.holdfast_touch()
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	-- Unlike holdfast_begin, this accepts any isolation level.
	IF current_setting('synchronous_commit') IN ('off', 'local') THEN
		PERFORM set_config('synchronous_commit', 'on', true);
	END IF;
	PERFORM FROM @.holdfast_epoch FOR KEY SHARE SKIP LOCKED; -- a row lock is logged
END
$body$;
