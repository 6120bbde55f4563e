-- Gives the names of locks their right form, in marks, options, guards and floors.
DECLARE
	misread_encoding text := {{misread encoding}};
	given text;
	wrong_form text;
	right_form text;
	wrong_forms text[] := '{}';
	right_forms text[] := '{}';
	moved_gates jsonb; -- the tables' own types do not exist yet when a first install is compiled
	moved_marks jsonb;
	found_row record;
	held_name text;
BEGIN
	-- Before revision 2, a pool whose encoding is unknown here may have stored wrong forms too.
	IF (misread_encoding IS NOT NULL OR installed_revision < 2) AND pg_has_role(gate_owner, 'USAGE') THEN
		FOR given IN SELECT lock FROM "holdfast".holdfast_gate WHERE lock !~ '^[ -~]*$' LOOP
			{{forms}}
			-- A mark's token proves which name was meant, so it overrules the guess.
			right_form := coalesce((
				SELECT meant.lock FROM "holdfast".holdfast_gate_mark AS m, "holdfast".holdfast_guard_parse(m.token) AS meant
				WHERE m.lock = given
				ORDER BY meant.lock <> given
				LIMIT 1), right_form);
			CONTINUE WHEN right_form IS NULL OR right_form = given;
			wrong_forms := array_append(wrong_forms, given);
			right_forms := array_append(right_forms, right_form);
		END LOOP;

		IF to_regclass('"holdfast".holdfast_prune_floor') IS NOT NULL THEN
			FOR found_row IN SELECT * FROM "holdfast".holdfast_prune_floor WHERE prefix !~ '^[ -~]*$' LOOP
				given := found_row.prefix;
				{{forms}}
				CONTINUE WHEN right_form IS NULL;
				INSERT INTO "holdfast".holdfast_prune_floor AS f VALUES (found_row.domain, right_form, found_row.number)
				ON CONFLICT (domain, prefix) DO UPDATE SET number = greatest(f.number, excluded.number);
			END LOOP;
		END IF;
	END IF;

	IF wrong_forms <> '{}' THEN
		IF has_table_privilege(to_regclass('"holdfast".holdfast_holders'), 'SELECT') THEN
			SELECT names.right_name INTO held_name
			FROM unnest(wrong_forms, right_forms) AS names (wrong_name, right_name)
			JOIN "holdfast".holdfast_holders AS h ON h.lock IN (wrong_name, right_name);
		ELSIF has_table_privilege(to_regclass('"holdfast".holdfast_lock_request'), 'SELECT') THEN -- an engine of 0.15.0 or earlier
			SELECT names.right_name INTO held_name
			FROM unnest(wrong_forms, right_forms) AS names (wrong_name, right_name)
			JOIN "holdfast".holdfast_lock_request AS r ON r.lock IN (wrong_name, right_name) AND r.state IN ('waiting', 'held') AND r.number IS NOT NULL
			JOIN "holdfast".holdfast_lock_session AS s ON s.id = r.session AND clock_timestamp() - s.heard <= s.ttl;
		END IF;
		IF held_name IS NOT NULL THEN
			RAISE lock_not_available USING MESSAGE = format(
				'nothing was changed, because lock "%s" is held, and its name is stored in a wrong encoding; stop its holders, and install again', held_name);
		END IF;

		-- Deleting a mark also stops its holder, if a server keeps the lock. The inserts come afterwards,
		-- because a table with a pending trigger cannot be altered.
		ALTER TABLE "holdfast".holdfast_gate DISABLE TRIGGER holdfast_gate_keep;
		ALTER TABLE "holdfast".holdfast_gate_mark DISABLE TRIGGER holdfast_gate_keep;
		WITH moved AS (DELETE FROM "holdfast".holdfast_gate WHERE lock = ANY (wrong_forms) RETURNING *)
		SELECT jsonb_agg(moved) INTO moved_gates FROM moved;
		WITH moved AS (DELETE FROM "holdfast".holdfast_gate_mark WHERE lock = ANY (wrong_forms) RETURNING *)
		SELECT jsonb_agg(moved) INTO moved_marks FROM moved;
		DELETE FROM "holdfast".holdfast_gate_intent WHERE lock = ANY (wrong_forms);
		ALTER TABLE "holdfast".holdfast_gate ENABLE ALWAYS TRIGGER holdfast_gate_keep;
		ALTER TABLE "holdfast".holdfast_gate_mark ENABLE ALWAYS TRIGGER holdfast_gate_keep;

		INSERT INTO "holdfast".holdfast_gate AS g
		SELECT right_name, max(active) FROM jsonb_populate_recordset(NULL::"holdfast".holdfast_gate, moved_gates)
		JOIN unnest(wrong_forms, right_forms) AS names (lock, right_name) USING (lock)
		GROUP BY right_name -- pools with different encodings give one name several wrong forms
		ON CONFLICT (lock) DO UPDATE SET active = excluded.active WHERE g.active = '';
		-- A mark that pruning has kept may be below its floor, which then refuses all that the mark would.
		FOR found_row IN
			SELECT * FROM jsonb_populate_recordset(NULL::"holdfast".holdfast_gate_mark, moved_marks)
			JOIN unnest(wrong_forms, right_forms) AS names (lock, right_name) USING (lock)
		LOOP
			BEGIN
				INSERT INTO "holdfast".holdfast_gate_mark AS m
				VALUES (found_row.right_name, found_row.domain, found_row.slot, found_row.number, found_row.token, found_row.raised_at, found_row.raised_by)
				ON CONFLICT (lock, domain, slot) DO UPDATE
				SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by
				WHERE m.number < excluded.number;
			EXCEPTION WHEN SQLSTATE 'ZHF15' THEN
				NULL;
			END;
		END LOOP;

		PERFORM "holdfast".holdfast_guard_configure(right_name, slots, shared)
		FROM "holdfast".holdfast_guard_lock JOIN unnest(wrong_forms, right_forms) AS names (lock, right_name) USING (lock);
		DELETE FROM "holdfast".holdfast_guard_lock WHERE lock = ANY (wrong_forms);
		FOR found_row IN
			SELECT t.tgrelid::regclass AS guarded, right_name
			FROM pg_trigger AS t, unnest(wrong_forms, right_forms) AS names (wrong_name, right_name)
			WHERE t.tgname = 'holdfast_guard'
				AND t.tgparentid = 0
				AND t.tgfoid = '"holdfast".holdfast_guard'::regproc
				AND t.tgargs = convert_to(wrong_name, getdatabaseencoding()) || decode('00', 'hex')
		LOOP
			PERFORM "holdfast".holdfast_guard_remove(found_row.guarded);
			PERFORM "holdfast".holdfast_guard_triggers(found_row.guarded, format('"holdfast".holdfast_guard(%L)', found_row.right_name));
		END LOOP;
	END IF;
END;
