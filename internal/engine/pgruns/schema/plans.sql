-- A call must read only the rows of its own lock and session. The tables are often almost empty when a connection
-- caches a plan, and the planner then sees no cost in reading all of one. So the functions that clients call allow
-- only index scans, which also mark dead entries. The functions below them inherit these settings.
DO $plans$
DECLARE
	name text;
BEGIN
	FOREACH name IN ARRAY ARRAY[
		'open', 'keepalive', 'end', 'serve_usual', 'acquire', 'granted', 'confirm', 'release',
		'revoke', 'clear', 'declare', 'dismiss', 'retire', 'start_failed',
		'look', 'runs_elsewhere', 'read_lock', 'read_runs', 'read_history', 'history_begins',
		'read_declaration', 'read_job', 'list_jobs', 'list_declared_jobs', 'find_recurring', 'list_locks',
		'mark_overdue']
	LOOP
		EXECUTE format('ALTER FUNCTION @.holdfast_%s SET enable_seqscan = off SET enable_bitmapscan = off '
			'SET plan_cache_mode = force_generic_plan SET jit = off', name);
	END LOOP;
END
$plans$;
