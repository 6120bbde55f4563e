-- Begins the migration from 0.15.0 or earlier: refuses it unless it is safe, and then stops all calls.
DECLARE
	is_publishing boolean := current_setting('holdfast.publish', true) IS NOT DISTINCT FROM 'on';
	is_subscribing boolean := current_setting('holdfast.subscriber', true) IS NOT DISTINCT FROM 'on';
	is_replica boolean;
	unsynced text;
BEGIN
	SELECT count(*) > 0, string_agg(srrelid::regclass::text, ', ') FILTER (WHERE srsubstate <> 'r')
	INTO is_replica, unsynced
	FROM pg_subscription_rel
	WHERE srrelid IN (SELECT oid FROM pg_class WHERE relnamespace = schema_id AND relname ~ old_table_names);

	-- A replica gets its rows from the publisher. Only its owner knows whether it still is one.
	IF is_replica
		AND NOT is_subscribing
	THEN
		RAISE 'nothing was changed, because a subscription includes the engine''s tables; if this database is still a '
			'logical replica, let it catch up, and install with PGOPTIONS=''-c holdfast.subscriber=on''; if it has '
			'become the primary, drop the subscription first';
	ELSIF is_subscribing
		AND NOT is_replica
	THEN
		RAISE 'nothing was changed, because holdfast.subscriber is on, but no subscription includes the engine''s '
			'tables; install without that setting';
	ELSIF unsynced IS NOT NULL THEN
		-- PostgreSQL would not drop such a table. An old install on a subscriber wrote a domain that conflicts.
		RAISE 'nothing was changed, because the subscription has not finished its first copy of %; if rows of this '
			'database conflict with the publisher''s, run here: TRUNCATE %; wait for the copy, and install again',
			unsynced, unsynced;
	ELSIF NOT is_publishing
		AND EXISTS (SELECT FROM pg_publication_tables WHERE schemaname = schema_name AND tablename ~ old_table_names)
	THEN
		RAISE USING ERRCODE = 'ZHE01', MESSAGE =
			'a publication includes the engine''s tables, and a logical replica that lacks the new ones would stop: '
			'run ''holdfast engine install'' on each subscriber first, with PGOPTIONS=''-c holdfast.subscriber=on'', '
			'and then here with PGOPTIONS=''-c holdfast.publish=on''';
	END IF;

	-- The first check keeps a refused migration from delaying any renewal. Only the second is sure.
	FOR pass IN 1 .. 2 LOOP
{{migration/3_idle}}
		EXIT WHEN pass = 2;

		-- Each wait is short, because keepalives queue behind it, and so that it is the one to end in a deadlock.
		PERFORM set_config('lock_timeout', '100ms', true);
		FOR tries_left IN REVERSE 30 .. 0 LOOP
			BEGIN
				EXECUTE 'LOCK TABLE ' || old_tables;
				EXIT;
			EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
				IF tries_left = 0 THEN
					RAISE lock_not_available USING MESSAGE = 'nothing was changed, because another transaction, '
						'perhaps a dump, is using the engine''s tables; try again later';
				END IF;
				PERFORM pg_sleep(0.2); -- the exception has released the tables, so clients catch up
			END;
		END LOOP;
		PERFORM set_config('lock_timeout', '3s', true);
	END LOOP;
END;
