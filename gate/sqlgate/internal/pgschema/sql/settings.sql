-- Helpers for the settings of a transaction. They have no SET clause, so that the planner
-- inlines them into their callers, which fix the search path.

-- Sets a time limit for this transaction, unless a shorter one is in force.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_limit(setting text, most interval) RETURNS text LANGUAGE sql AS $body$
	SELECT set_config(setting, CASE current_setting(setting) WHEN '0' THEN ceil(date_part('epoch', most) * 1000)::bigint || 'ms'
		ELSE "holdfast".holdfast_gate_shorter(setting, ceil(date_part('epoch', most) * 1000)::bigint || 'ms') END, true)
$body$;

-- Makes this transaction's commit synchronous. Otherwise a crash or a failover could lower a mark.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_durable() RETURNS text LANGUAGE sql AS $body$
	SELECT CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') THEN set_config('synchronous_commit', 'on', true) END
$body$;

-- Describes this session, for the column raised_by.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_session() RETURNS text LANGUAGE sql AS $body$
	SELECT format('%s, session %s from %s', current_setting('application_name'), pg_backend_pid(), coalesce(host(inet_client_addr()), 'this host'))
$body$;
