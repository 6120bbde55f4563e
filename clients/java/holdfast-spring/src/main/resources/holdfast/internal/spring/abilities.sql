-- What this connection can do with the gate. The parameter is the process ID that the driver got at login.
SELECT joins,
	-- Whether every role that can arm the gate may end this session. Rotating roles do not exist yet, but will be like this one.
	(pg_has_role(session_user, 'pg_read_all_stats', 'USAGE') OR NOT pg_has_role(session_user, 'pg_signal_backend', 'USAGE'))
	AND NOT EXISTS (
		SELECT FROM pg_catalog.pg_roles AS other
		WHERE other.rolcanlogin AND NOT other.rolsuper AND other.rolname <> session_user AND CASE
			WHEN NOT has_database_privilege(other.oid, current_database(), 'CONNECT') THEN false
			-- A role that does not inherit its rights gets them with SET ROLE.
			WHEN NOT has_table_privilege(other.oid, marks, 'UPDATE') AND (other.rolinherit OR NOT pg_has_role(other.oid, current_user, 'MEMBER')) THEN false
			-- The owner is usually the role for migrations, so it counts only while it is connected.
			WHEN other.oid = (SELECT c.relowner FROM pg_catalog.pg_class AS c WHERE c.oid = marks)
				AND NOT EXISTS (SELECT FROM pg_stat_get_activity(NULL) AS a WHERE a.usesysid = other.oid) THEN false
			WHEN current_setting('is_superuser')::boolean THEN true
			WHEN pg_has_role(other.oid, session_user, 'USAGE') THEN false
			ELSE NOT (pg_has_role(other.oid, 'pg_signal_backend', 'USAGE') AND pg_has_role(other.oid, 'pg_read_all_stats', 'USAGE'))
		END) AS endable
FROM (SELECT pg_backend_pid() = ?::int AND NOT pg_is_in_recovery() AND to_regproc('"holdfast".holdfast_join_token') IS NOT NULL,
	to_regclass('"holdfast".holdfast_gate_mark')::oid) AS gate (joins, marks)
