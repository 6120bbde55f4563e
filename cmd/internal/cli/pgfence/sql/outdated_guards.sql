-- Whether the gate in the schema $1 has guards that refuse joined connections. An older
-- installer puts its own functions back and leaves the newer ones, so only their text tells.
WITH functions AS (SELECT p.* FROM pg_proc AS p JOIN pg_namespace AS n ON n.oid = p.pronamespace WHERE n.nspname = $1::text)
SELECT EXISTS (SELECT FROM functions WHERE proname = 'holdfast_guard_row' AND strpos(prosrc, 'holdfast_join_token') = 0)
	AND EXISTS (
		SELECT FROM pg_trigger AS t JOIN functions AS f ON f.oid = t.tgfoid JOIN pg_class AS c ON c.oid = t.tgrelid
		WHERE starts_with(f.proname, 'holdfast_') AND NOT starts_with(c.relname, 'holdfast_'))
