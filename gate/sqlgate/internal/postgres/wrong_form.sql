-- Whether a mark of the lock $1 is stored under another name. Only a gate below revision 2 can have one.
SELECT EXISTS (
	SELECT FROM @.holdfast_gate_mark
	WHERE to_regproc('@.holdfast_guard_unpinned') IS NOT NULL
		AND {{misread encoding}} IS NOT NULL
		AND lock <> $1::text
		AND lock !~ '^[ -~]*$'
		AND (@.holdfast_guard_parse(token)).lock = $1::text)
