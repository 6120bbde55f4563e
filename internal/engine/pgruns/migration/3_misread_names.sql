-- Gives names, keys and labels their right form. Go clients of 0.13.0 and earlier sent UTF-8 without saying so, and
-- a LATIN1 database then stored each letter with an accent as two others. In an encoding with several bytes to a
-- character, too many correct names look like such wrong forms.
DECLARE
	renamed CONSTANT bigint := 9223372036854775807; -- the number of a name that an installer has renamed
	misread_encoding text;
	given text;
	wrong_form text;
	right_form text;
	pairs text[] := '{}';
	unreadable text[] := '{}'; -- the texts that cannot be sent to a client in UTF-8
	renames jsonb; -- from each wrong form to the right one
	doubtful jsonb := '{}'; -- from each lock that keeps its name to its other form
	former_keys jsonb;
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
	WHERE pg_encoding_to_char(pg_char_to_encoding(candidate)) NOT IN ('', 'UTF8', 'SQL_ASCII')
	ORDER BY place
	LIMIT 1;

	IF pg_encoding_max_length(pg_char_to_encoding(misread_encoding)) = 1 THEN
		FOR given IN
			SELECT stored FROM (
				SELECT name FROM @.holdfast_lock WHERE number < renamed
				UNION
				SELECT unnest(ARRAY[key, label, host, cause]) FROM @.holdfast_outcome
				WHERE number IS NOT NULL
					OR attempt = 0
			) AS texts (stored)
			WHERE stored !~ '^[ -~]*$'
		LOOP
			{{forms}}
			BEGIN
				PERFORM convert_to(right_form, misread_encoding);
			EXCEPTION WHEN untranslatable_character THEN
				-- A correct name can read as one letter of a foreign script by chance. Such a lock keeps
				-- its name, and its keys are used under the other form too. If that is in use, it is no chance.
				IF octet_length(right_form) = length(right_form) + 1
					AND EXISTS (SELECT FROM @.holdfast_lock WHERE name = given)
					AND NOT EXISTS (SELECT FROM @.holdfast_lock WHERE name = right_form AND number < renamed)
				THEN
					doubtful := doubtful || jsonb_build_object(given, right_form);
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

		-- Under a lock that keeps its name, a renamed key stays used until it is forgotten. It may be correct after all.
		SELECT jsonb_agg(run) INTO former_keys
		FROM @.holdfast_outcome AS run
		WHERE attempt > 0
			AND jsonb_exists(renames, key)
			AND NOT jsonb_exists(renames, lock)
			AND key NOT IN (SELECT unnest(unreadable));
		DELETE FROM @.holdfast_outcome WHERE number IS NULL AND attempt > 0 AND jsonb_exists(renames, key);

		-- If a key has run in both forms, a success is kept, or else the later attempts.
		DELETE FROM @.holdfast_outcome
		WHERE (lock, key) IN (
			SELECT lock, key FROM (
				SELECT lock, key, row_number() OVER (
					PARTITION BY coalesce(renames ->> lock, lock), coalesce(renames ->> key, key)
					ORDER BY bool_or(outcome = 'succeeded' AND forget > now()) DESC,
						bool_or(attempt > 0) DESC,
						max(started) DESC) AS place
				FROM @.holdfast_outcome
				GROUP BY lock, key
			) AS forms
			WHERE place > 1);
		UPDATE @.holdfast_outcome
		SET lock = coalesce(renames ->> lock, lock),
			key = coalesce(renames ->> key, key),
			label = coalesce(renames ->> label, label),
			host = coalesce(renames ->> host, host),
			cause = coalesce(renames ->> cause, cause)
		WHERE jsonb_exists_any(renames, ARRAY[lock, key, label, host, cause]);
		INSERT INTO @.holdfast_outcome
			(lock, key, attempt, outcome, label, host, schedule, remember, started, ended, forget, exit_code, signal)
		SELECT lock, key, attempt, outcome, coalesce(renames ->> label, label), coalesce(renames ->> host, host),
			schedule, remember, started, ended, forget, exit_code, signal
		FROM jsonb_populate_recordset(NULL::@.holdfast_outcome, former_keys)
		ON CONFLICT DO NOTHING;

		-- A job keeps the declaration of its right form, if that has one.
		DELETE FROM @.holdfast_schedule
		WHERE renames ->> lock IN (SELECT lock FROM @.holdfast_schedule WHERE declared IS NOT NULL);
		DELETE FROM @.holdfast_schedule WHERE lock IN (SELECT renames ->> lock FROM @.holdfast_schedule);
		UPDATE @.holdfast_schedule SET lock = renames ->> lock WHERE jsonb_exists(renames, lock);
	END IF;

	IF doubtful <> '{}' THEN
		INSERT INTO @.holdfast_outcome
			(lock, key, attempt, outcome, label, host, schedule, remember, started, ended, forget, exit_code, signal)
		SELECT doubtful ->> lock, key, attempt, outcome, label, host,
			schedule, remember, started, ended, forget, exit_code, signal
		FROM @.holdfast_outcome
		WHERE attempt > 0
			AND jsonb_exists(doubtful, lock)
		ON CONFLICT DO NOTHING;
	END IF;
END;
