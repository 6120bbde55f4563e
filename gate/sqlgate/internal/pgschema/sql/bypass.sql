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

-- Adds the test for the bypass to this role's generated trigger functions, whichever release made them.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_add_bypass() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	generated record;
	prologue text := $code$BEGIN
	IF current_setting('holdfast.unguarded', true) <> '' THEN
		IF "holdfast".holdfast_guard_bypassed(TG_RELID) THEN
			IF TG_OP = 'DELETE' THEN
				RETURN OLD;
			END IF;
			RETURN NEW;
		END IF;
	END IF;$code$;
BEGIN
	FOR generated IN SELECT p.oid::regprocedure AS name, p.prosrc FROM pg_proc AS p
		WHERE p.proname > 'holdfast_row_' AND p.proname < 'holdfast_row_a' AND p.pronamespace = to_regnamespace('"holdfast"')
		AND strpos(p.prosrc, 'holdfast_guard_bypassed') = 0 AND pg_has_role(p.proowner, 'USAGE') AND has_schema_privilege(p.pronamespace, 'CREATE')
	LOOP
		EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %L',
			generated.name, regexp_replace(generated.prosrc, 'BEGIN', prologue));
	END LOOP;
END
$body$;
