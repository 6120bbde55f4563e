-- Whether the schema $1 has a whole gate that connections cannot join. A restore creates
-- functions before triggers, and drops them afterwards, so a gate that it has left unfinished does not count.
WITH namespace AS (SELECT oid FROM pg_namespace WHERE nspname = $1::text)
SELECT NOT EXISTS (SELECT FROM pg_proc WHERE proname = 'holdfast_join' AND pronamespace = (TABLE namespace))
	AND EXISTS (SELECT FROM pg_constraint WHERE conname = 'holdfast_gate_check' AND connamespace = (TABLE namespace))
