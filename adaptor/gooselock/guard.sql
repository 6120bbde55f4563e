-- The lock that guards the table $1, and whether the guard is in force. A restore may have disabled it.
SELECT convert_from(btrim(tgargs, decode('00', 'hex')), getdatabaseencoding()), tgenabled = 'A'
FROM pg_trigger
WHERE tgrelid = to_regclass($1::text)
	AND tgname = 'holdfast_guard'
