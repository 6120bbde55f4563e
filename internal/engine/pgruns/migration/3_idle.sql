-- Refuses the migration while a session of 0.15.0 or earlier holds or awaits a lock. Its work would go on beside a
-- new holder's. ShedLock's minimums do no work, and nobody renews them.
DECLARE
	user_count bigint;
	users text;
	claimant int;
BEGIN
	SELECT count(*), string_agg(line, chr(10) ORDER BY place) FILTER (WHERE place <= 20)
	INTO user_count, users
	FROM (
		SELECT row_number() OVER (ORDER BY r.number IS NULL, s.heard + s.ttl DESC, r.lock) AS place,
			format('%s on %s %s lock %s; its lease ends at %s UTC, in %s s%s  only if it is dead, %s',
				to_json(s.label),
				to_json(s.host),
				CASE WHEN r.number IS NULL THEN 'awaits' ELSE 'holds' END,
				to_json(r.lock),
				to_char((s.heard + s.ttl) AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS'),
				ceil(extract(epoch FROM s.heard + s.ttl - clock_timestamp())),
				chr(10),
				CASE
					-- A waiter has no grant to revoke. The command reaches no other schema, nor each misread name.
					WHEN r.number IS NULL
						OR schema_name <> 'holdfast'
						OR (r.lock !~ '^[ -~]*$' AND getdatabaseencoding() <> 'UTF8')
						THEN format('run in SQL: SELECT @.holdfast_lock_drop(%L, %s, %s);', r.session, r.lane, r.n)
					ELSE format('run: holdfast lock revoke --now --token %s %s%s',
						r.number,
						CASE WHEN starts_with(r.lock, '-') THEN '-- ' END,
						CASE
							WHEN r.lock ~ '[^A-Za-z0-9_./-]' THEN '''' || replace(r.lock, '''', '''"''"''') || ''''
							ELSE r.lock
						END)
				END) AS line
		FROM @.holdfast_lock_request AS r
		JOIN @.holdfast_lock_session AS s ON s.id = r.session
		WHERE r.state IN ('waiting', 'held')
			AND s.heard + s.ttl >= clock_timestamp()
			AND s.channel <> 'holdfast_placeholder') AS lines;
	IF user_count > 20 THEN
		users := format('%s%sand %s more', users, chr(10), user_count - 20);
	END IF;

	-- Such a command takes the end of its table for a restore, and then outlives its lease.
	claimant := (
		SELECT min(pid) FROM pg_locks
		WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
			AND locktype = 'advisory'
			AND objsubid = 2
			AND classid = 1752132708
			AND schema_name = 'holdfast');
	IF users IS NULL
		AND claimant IS NOT NULL
	THEN
		users := format('a ''holdfast run --fence'' is still connected, as process %s of the database', claimant);
	END IF;

	IF users IS NOT NULL THEN
		-- A misread name may have bytes that cannot be sent to the client.
		BEGIN
			PERFORM convert_to(users, 'UTF8');
		EXCEPTION WHEN untranslatable_character OR character_not_in_repertoire THEN
			users := encode(convert_to(users, getdatabaseencoding()), 'escape');
		END;
		RAISE USING ERRCODE = '55ZHF', DETAIL = users, MESSAGE =
			'nothing was changed, because programs of Holdfast 0.15 or earlier are using the engine; '
			'stop them all, and install again; holdfast engine install --wait DURATION waits for their leases';
	END IF;
EXCEPTION WHEN undefined_table THEN
	NULL; -- an interrupted restore has left no holders
END;
