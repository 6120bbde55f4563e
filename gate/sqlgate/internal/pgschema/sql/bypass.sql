-- Writing guarded tables without a token, for migrations and fixtures.

-- Lets this transaction write the guarded tables that the current role owns, and returns the previous
-- state. The setting names the transaction, so it cannot outlast it.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_unguarded(enabled boolean DEFAULT true) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	own text := pg_current_xact_id() || ' ';
	previous boolean := starts_with(coalesce(current_setting('holdfast.unguarded', true), ''), own);
BEGIN
	PERFORM "holdfast".holdfast_guard_add_bypass(); -- the installer could not change the functions of other owners
	PERFORM set_config('holdfast.unguarded', CASE WHEN enabled THEN own || quote_ident(current_user)::regrole::oid ELSE '' END, true);
	RETURN previous;
END
$body$;

-- The role that asked for the bypass must own the table too, because a cascade runs as the table's owner.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_bypassed(target regclass) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	setting text := current_setting('holdfast.unguarded');
BEGIN
	IF split_part(setting, ' ', 1) <> pg_current_xact_id()::text THEN
		RETURN false;
	END IF;
	RETURN (SELECT pg_has_role(c.relowner, 'USAGE') AND pg_has_role(split_part(setting, ' ', 2)::oid, c.relowner, 'USAGE') FROM pg_class AS c WHERE c.oid = target);
END
$body$;

-- Completes this role's generated trigger functions, whichever release made them. It adds the test for the
-- bypass. It also skips the two calls for a row whose lock has just passed, which are most of a bulk write's cost.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_add_bypass() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	generated record;
	code text;
	prologue text := $code$BEGIN
	IF current_setting('holdfast.unguarded', true) <> '' THEN
		IF "holdfast".holdfast_guard_bypassed(TG_RELID) THEN
			IF TG_OP = 'DELETE' THEN
				RETURN OLD;
			END IF;
			RETURN NEW;
		END IF;
	END IF;$code$;
	calls text := 'PERFORM "holdfast".holdfast_guard_group[(]TG_RELID, (.*)[)], "holdfast".holdfast_guard_defer[(][)];';
	-- Migration tools rewrite a backslash, so an exclamation mark stands for it.
	shortcut text := translate($code$IF current_setting('holdfast.matched', true) IS DISTINCT FROM
		concat_ws(' ', pg_current_xact_id(), current_setting('holdfast.token', true), !1, '"holdfast".')
	THEN
		!&
	END IF;$code$, '!', chr(92));
BEGIN
	FOR generated IN SELECT p.oid::regprocedure AS name, p.prosrc FROM pg_proc AS p
		WHERE p.proname > 'holdfast_row_' AND p.proname < 'holdfast_row_a' AND p.pronamespace = to_regnamespace('"holdfast"')
		AND pg_has_role(p.proowner, 'USAGE') AND has_schema_privilege(p.pronamespace, 'CREATE')
	LOOP
		code := generated.prosrc;
		IF strpos(code, 'holdfast_guard_bypassed') = 0 THEN
			code := regexp_replace(code, 'BEGIN', prologue);
		END IF;
		IF strpos(code, 'holdfast.matched') = 0 THEN
			code := regexp_replace(code, calls, shortcut, 'gn');
		END IF;
		CONTINUE WHEN code = generated.prosrc;
		EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %L', generated.name, code);
	END LOOP;
END
$body$;
