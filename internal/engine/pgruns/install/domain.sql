-- A restore that was cut short may have loaded the gate's rows, but not the epoch. The gate then shows the domain
-- to continue, and the empty home makes the next number higher than its marks. A logical replica gets the
-- publisher's epoch instead.
IF (is_damaged
		OR old_tables IS NOT NULL)
	AND current_setting('holdfast.subscriber', true) IS DISTINCT FROM 'on'
	AND has_table_privilege(to_regclass('@.holdfast_gate'), 'SELECT')
THEN
	INSERT INTO @.holdfast_epoch (domain, created, incarnation, base, raised_at, home)
	SELECT min(active), now(), '', 0, 0, ''
	FROM @.holdfast_gate
	WHERE lock <> ''
		AND active <> ''
		AND NOT EXISTS (TABLE @.holdfast_epoch)
	HAVING count(DISTINCT active) = 1;
END IF;
