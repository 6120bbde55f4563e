-- Moves the locks of one domain to another, clears their token columns, and returns their number. It
-- leaves a lock that already has a mark in the target domain. Moving that one back would make an old
-- token current again, so it needs a fresh token.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_move(from_domain text, to_domain text) RETURNS bigint
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET row_security = off AS $body$
DECLARE
	t record;
	moved bigint;
	was_unguarded boolean := "holdfast".holdfast_unguarded();
BEGIN
	PERFORM "holdfast".holdfast_guard_limit('lock_timeout', '3 s'), "holdfast".holdfast_guard_durable();
	-- Writers lock their rows before the gate's, so the opposite order could deadlock.
	FOR t IN SELECT * FROM "holdfast".holdfast_guard_token_columns() LOOP
		IF NOT "holdfast".holdfast_guard_bypassed(t.target) THEN
			RAISE EXCEPTION 'holdfast: cannot clear the token column of table %: connect as its owner', t.target USING ERRCODE = 'insufficient_privilege';
		END IF;
		EXECUTE format('LOCK TABLE %s IN EXCLUSIVE MODE', t.target);
	END LOOP;
	UPDATE "holdfast".holdfast_gate AS g SET active = to_domain WHERE g.active = from_domain
	AND NOT EXISTS (SELECT FROM "holdfast".holdfast_gate_mark AS m WHERE m.lock = g.lock AND m.domain = to_domain);
	GET DIAGNOSTICS moved = ROW_COUNT;
	-- The gate's own marks still protect a row whose column is empty.
	FOR t IN SELECT * FROM "holdfast".holdfast_guard_token_columns() LOOP
		EXECUTE format('UPDATE %s SET %s = NULL WHERE strpos(%s, %L) = 0', t.target, t.mark, t.mark, '@' || to_domain);
	END LOOP;
	PERFORM "holdfast".holdfast_unguarded(was_unguarded);
	RETURN moved;
END
$body$;
