-- Begins the migration from 0.15.0 or earlier: refuses it unless it is safe, and then stops all calls.
DECLARE
	is_publishing boolean := current_setting('holdfast.publish', true) IS NOT DISTINCT FROM 'on';
	is_subscribing boolean := current_setting('holdfast.subscriber', true) IS NOT DISTINCT FROM 'on';
	old_table_ids oid[] := ARRAY(
		SELECT oid FROM pg_class WHERE relnamespace = schema_id AND relkind = 'r' AND relname ~ old_table_names);
	subscriptions oid[] := ARRAY(SELECT srsubid FROM pg_subscription_rel WHERE srrelid = ANY (old_table_ids));
	is_replica boolean := cardinality(subscriptions) > 0;
	apply_workers int[];
	dependents text;
	unsynced name;
BEGIN
	-- A replica gets its rows from the publisher. Only its owner knows whether it still is one.
	IF is_replica
		AND NOT is_subscribing
	THEN
		RAISE 'nothing was changed, because a subscription includes the engine''s tables; if this database is still a '
			'logical replica, migrate its publisher first, and then install here with '
			'PGOPTIONS=''-c holdfast.subscriber=on''; if it has become the primary, drop the subscription first';
	ELSIF is_subscribing
		AND NOT is_replica
	THEN
		RAISE 'nothing was changed, because holdfast.subscriber is on, but no subscription includes the engine''s '
			'tables; install without that setting';
	ELSIF NOT is_publishing
		AND EXISTS (SELECT FROM pg_publication_tables WHERE schemaname = schema_name AND tablename ~ old_table_names)
	THEN
		RAISE USING ERRCODE = 'ZHE01', MESSAGE =
			'a publication includes the engine''s tables, and each logical replica will stop until it is migrated too: '
			'run ''holdfast engine install'' here first, with PGOPTIONS=''-c holdfast.publish=on'', '
			'and then on each subscriber with PGOPTIONS=''-c holdfast.subscriber=on''';
	END IF;

	-- A later change to an old table would stop the subscription for good. None follows the publisher's migration,
	-- at which each apply worker fails. So a worker that lives on has not got there.
	IF is_replica THEN
		apply_workers := ARRAY(
			SELECT pid FROM pg_stat_subscription WHERE subid = ANY (subscriptions) AND relid IS NULL);
		FOR tries_left IN REVERSE 30 .. 0 LOOP
			EXIT WHEN NOT EXISTS (SELECT FROM pg_stat_subscription WHERE pid = ANY (apply_workers));
			IF tries_left = 0 THEN
				RAISE 'nothing was changed, because the subscription has not stopped at the publisher''s migration; '
					'migrate the publisher first, with PGOPTIONS=''-c holdfast.publish=on'', and install here again '
					'when this server logs that a target relation in schema % does not exist', schema_name;
			END IF;
			PERFORM pg_sleep(0.1);
		END LOOP;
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

	-- A view would follow a renamed table, and silently show other rows.
	SELECT string_agg(DISTINCT dependent.type || ' ' || dependent.identity, ', ') INTO dependents
	FROM pg_depend
	LEFT JOIN pg_rewrite AS view_rule ON (classid, objid) = ('pg_rewrite'::regclass, view_rule.oid),
		pg_identify_object(
			CASE WHEN ev_class IS NULL THEN classid ELSE 'pg_class'::regclass END,
			coalesce(ev_class, objid), 0) AS dependent
	WHERE refclassid = 'pg_class'::regclass
		AND refobjid = ANY (old_table_ids)
		AND classid IN ('pg_rewrite'::regclass, 'pg_proc'::regclass)
		AND deptype = 'n';
	IF dependents IS NOT NULL THEN
		RAISE dependent_objects_still_exist USING MESSAGE = format(
			'nothing was changed, because other objects depend on the engine''s old tables: %s; '
			'drop them, and install again', dependents);
	END IF;

	-- PostgreSQL drops no table whose first copy is unfinished, as is the domain's after an old install on a
	-- subscriber. The replica needs none of its rows, and the subscription's next refresh lets go of it.
	FOR unsynced IN
		SELECT relname FROM pg_class
		WHERE oid = ANY (old_table_ids)
			AND oid IN (SELECT srrelid FROM pg_subscription_rel WHERE srsubstate <> 'r')
	LOOP
		EXECUTE format('ALTER TABLE @.%I RENAME TO %I', unsynced, replace(unsynced, 'holdfast_', 'holdfast_unsynced_'));
	END LOOP;
END;
