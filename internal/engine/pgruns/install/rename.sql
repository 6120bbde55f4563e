-- Gives names, keys and labels their right form. In an encoding with
-- several bytes to a character, too many correct names look like wrong forms.
DECLARE
	renamed CONSTANT bigint := 9223372036854775807; -- see one_form.sql
	misread_encoding text;
	given text;
	wrong_form text;
	right_form text;
	pairs text[] := '{}';
	unreadable text[] := '{}'; -- the texts that cannot be sent to a client in UTF-8
	renames jsonb; -- from each wrong form to the right one
	former_keys jsonb;
	affected text;
BEGIN
	-- Only the encodings that the engine's Go clients may have had count. The command notes its own.
	-- That of another session says nothing, because psql takes it from the locale.
	SELECT candidate INTO misread_encoding
	FROM unnest(
		ARRAY[getdatabaseencoding()::text, current_setting('holdfast.client_encoding', true)]
		|| ARRAY(
			SELECT substring(entry FROM '^client_encoding=(.*)') FROM pg_db_role_setting, unnest(setconfig) AS entry
			WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
				AND (setrole = 0
					OR has_table_privilege(setrole, to_regclass('@.holdfast_lock'), 'UPDATE')))
	) WITH ORDINALITY AS candidates (candidate, place)
	WHERE upgrades
		AND pg_encoding_to_char(pg_char_to_encoding(candidate)) NOT IN ('', 'UTF8', 'SQL_ASCII')
	ORDER BY place
	LIMIT 1;

	IF pg_encoding_max_length(pg_char_to_encoding(misread_encoding)) = 1 THEN
		FOR given IN
			SELECT stored FROM (
				SELECT name FROM @.holdfast_lock WHERE number < renamed
				UNION SELECT unnest(ARRAY[key, label, host]) FROM @.holdfast_run WHERE number > 0
				UNION SELECT unnest(ARRAY[key, label, host, reason]) FROM @.holdfast_job_unstarted
			) AS texts (stored)
			WHERE stored !~ '^[ -~]*$'
		LOOP
			{{forms}}
			BEGIN
				PERFORM convert_to(right_form, misread_encoding);
			EXCEPTION WHEN untranslatable_character THEN
				-- A correct name can read as one letter of a foreign script by chance. Such a lock keeps
				-- its name, and the other form is refused, because it would lack the counter and the keys.
				-- If the other form is in use too, that is no chance.
				IF octet_length(right_form) = length(right_form) + 1
					AND EXISTS (SELECT FROM @.holdfast_lock WHERE name = given)
					AND NOT EXISTS (SELECT FROM @.holdfast_lock WHERE name = right_form AND number < renamed)
				THEN
					INSERT INTO @.holdfast_lock VALUES (right_form, renamed) ON CONFLICT DO NOTHING;
					CONTINUE;
				END IF;
			END;
			IF wrong_form IS NULL
				AND misread_encoding = getdatabaseencoding()
			THEN
				unreadable := array_append(unreadable, given);
				right_form := coalesce(right_form, encode(convert_to(given, misread_encoding), 'escape'));
			END IF;
			CONTINUE WHEN right_form IS NULL;
			pairs := array_append(pairs, given);
			pairs := array_append(pairs, right_form);
		END LOOP;
	END IF;

	IF pairs <> '{}' THEN
		renames := jsonb_object(pairs);
		FOR affected IN
			SELECT name FROM @.holdfast_lock
			WHERE jsonb_exists(renames, name)
				OR name IN (SELECT value FROM jsonb_each_text(renames))
				OR name IN (SELECT lock FROM @.holdfast_run WHERE jsonb_exists(renames, key))
			ORDER BY name
			FOR UPDATE
		LOOP
			PERFORM @.holdfast_lock_advance(affected, ''); -- it ends the requests of dead sessions
			IF EXISTS (SELECT FROM @.holdfast_lock_request WHERE lock = affected AND state IN ('waiting', 'held') AND number IS NOT NULL) THEN
				RAISE lock_not_available USING MESSAGE = format(
					'nothing was changed, because lock "%s" is held, and its name or keys are stored in a wrong encoding; stop its holders, and install again',
					coalesce(renames ->> affected, affected));
			END IF;
			PERFORM @.holdfast_run_end(lock, number, 'lost', NULL, NULL) FROM @.holdfast_run WHERE lock = affected AND ended IS NULL;
		END LOOP;

		INSERT INTO @.holdfast_lock AS kept (name, number)
		SELECT renames ->> name, number FROM @.holdfast_lock WHERE jsonb_exists(renames, name) AND number < renamed
		ON CONFLICT (name) DO UPDATE SET number = greatest(kept.number, excluded.number);
		UPDATE @.holdfast_lock SET number = renamed WHERE jsonb_exists(renames, name);

		-- Under a lock that keeps its name, a renamed key stays used until it is forgotten. It may be
		-- correct after all, or a call of an earlier revision may be waiting for this transaction.
		SELECT jsonb_agg(run) INTO former_keys
		FROM @.holdfast_run AS run
		WHERE jsonb_exists(renames, key)
			AND NOT jsonb_exists(renames, lock)
			AND key NOT IN (SELECT unnest(unreadable));
		DELETE FROM @.holdfast_run WHERE number = 0 AND jsonb_exists(renames, key);

		-- If a key has run in both forms, a success is kept, or else the later attempts.
		DELETE FROM @.holdfast_run
		WHERE (lock, key) IN (
			SELECT lock, key FROM (
				SELECT lock, key, row_number() OVER (
					PARTITION BY coalesce(renames ->> lock, lock), coalesce(renames ->> key, key)
					ORDER BY bool_or(outcome = 'succeeded' AND forget > now()) DESC, max(started) DESC) AS place
				FROM @.holdfast_run
				GROUP BY lock, key
			) AS forms
			WHERE place > 1);
		UPDATE @.holdfast_run
		SET lock = coalesce(renames ->> lock, lock),
			key = coalesce(renames ->> key, key),
			label = coalesce(renames ->> label, label),
			host = coalesce(renames ->> host, host)
		WHERE jsonb_exists_any(renames, ARRAY[lock, key, label, host]);
		INSERT INTO @.holdfast_run
		SELECT lock, key, attempt, 0, outcome, coalesce(renames ->> label, label), coalesce(renames ->> host, host),
			schedule, remember, started, ended, forget, exit_code, signal
		FROM jsonb_populate_recordset(NULL::@.holdfast_run, former_keys)
		ON CONFLICT DO NOTHING;

		WITH moved AS (DELETE FROM @.holdfast_job_unstarted WHERE jsonb_exists_any(renames, ARRAY[lock, key, label, host, reason]) RETURNING *)
		INSERT INTO @.holdfast_job_unstarted
		SELECT coalesce(renames ->> lock, lock), coalesce(renames ->> key, key), coalesce(renames ->> label, label),
			coalesce(renames ->> host, host), coalesce(renames ->> reason, reason), ended, forget
		FROM moved
		ON CONFLICT DO NOTHING;
		-- An UPDATE could meet the other form's note with the same number.
		WITH moved AS (DELETE FROM @.holdfast_job_note WHERE jsonb_exists(renames, lock) RETURNING *)
		INSERT INTO @.holdfast_job_note
		SELECT renames ->> lock, number, origin, lost, cause, dismissed FROM moved
		ON CONFLICT DO NOTHING;
		DELETE FROM @.holdfast_job_revocation WHERE jsonb_exists(renames, lock); -- their grants have ended

		-- A job keeps the declaration of its right form, if that has one.
		DELETE FROM @.holdfast_job WHERE renames ->> lock IN (SELECT lock FROM @.holdfast_job WHERE since IS NOT NULL);
		DELETE FROM @.holdfast_job WHERE lock IN (SELECT renames ->> lock FROM @.holdfast_job);
		UPDATE @.holdfast_job SET lock = renames ->> lock WHERE jsonb_exists(renames, lock);
	END IF;
END;
