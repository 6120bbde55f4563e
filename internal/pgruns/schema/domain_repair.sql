-- A restore that was cut short may have loaded the gate's rows, but not the domain. The gate then
-- shows the domain to continue, and the empty home makes the next number higher than its marks.
DO $do$ BEGIN
	IF NOT EXISTS (TABLE @.holdfast_lock_domain) AND has_table_privilege(to_regclass('@.holdfast_gate'), 'SELECT') THEN
		INSERT INTO @.holdfast_lock_domain (version, domain, incarnation, base, home)
		SELECT 2, min(active), left(replace(gen_random_uuid()::text, '-', ''), 16), 0, ''
		FROM @.holdfast_gate WHERE lock <> '' AND active <> '' HAVING count(DISTINCT active) = 1;
	END IF;
END $do$;
