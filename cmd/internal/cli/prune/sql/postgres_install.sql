DO $holdfast$
-- Makes the gate enforce floors. Released programs write marks with their own statements, refuse
-- unknown triggers on that table, and put back the functions that they know. They neither bypass
-- nor remove a CHECK constraint, or the WHEN clause of a trigger.
DECLARE
	marks regclass := '"holdfast".holdfast_gate_mark';
BEGIN
	PERFORM pg_advisory_xact_lock(7525352680829580148); -- one installer at a time
	IF EXISTS (SELECT FROM pg_constraint WHERE conrelid = marks AND conname = 'holdfast_prune')
		AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = marks AND tgname = 'holdfast_gate_keep' AND tgqual IS NOT NULL) THEN -- a repair leaves out its condition
		RETURN;
	END IF;

	-- The name sorts after the marks, so a data-only restore loads the kept marks before their floor.
	CREATE TABLE IF NOT EXISTS "holdfast".holdfast_prune_floor (
		domain text NOT NULL,
		prefix text COLLATE "C" NOT NULL,
		number bigint NOT NULL,
		PRIMARY KEY (domain, prefix)
	);
	CREATE OR REPLACE FUNCTION "holdfast".holdfast_prune_keep() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
	BEGIN
		IF TG_OP = 'UPDATE' AND NEW.domain = OLD.domain AND NEW.prefix = OLD.prefix AND NEW.number >= OLD.number THEN
			RETURN NEW;
		END IF;
		RAISE EXCEPTION 'holdfast: a floor never falls, and is never deleted' USING ERRCODE = 'ZHF02';
	END
	$body$;
	IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('"holdfast".holdfast_prune_floor')) THEN
		CREATE TRIGGER holdfast_prune_keep BEFORE UPDATE OR DELETE ON "holdfast".holdfast_prune_floor FOR EACH ROW EXECUTE FUNCTION "holdfast".holdfast_prune_keep();
		CREATE TRIGGER holdfast_prune_keep_all BEFORE TRUNCATE ON "holdfast".holdfast_prune_floor EXECUTE FUNCTION "holdfast".holdfast_prune_keep();
		ALTER TABLE "holdfast".holdfast_prune_floor ENABLE ALWAYS TRIGGER holdfast_prune_keep, ENABLE ALWAYS TRIGGER holdfast_prune_keep_all;
	END IF;

	-- The floor that refuses a token, or null.
	CREATE OR REPLACE FUNCTION "holdfast".holdfast_prune_refusal(its_lock text, its_domain text, its_slot bigint, its_number bigint) RETURNS bigint
	LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
	DECLARE
		highest bigint := (SELECT max(f.number) FROM "holdfast".holdfast_prune_floor AS f WHERE f.domain = its_domain AND f.number > its_number AND starts_with(its_lock, f.prefix));
	BEGIN
		IF highest IS NULL THEN
			RETURN NULL;
		END IF;
		-- A mark that was kept decides by itself. The row lock fails if only this snapshot still has it.
		PERFORM FROM "holdfast".holdfast_gate_mark AS m WHERE m.lock = its_lock AND m.domain = its_domain AND m.slot = its_slot FOR KEY SHARE;
		RETURN CASE WHEN NOT FOUND THEN highest END;
	END
	$body$;

	CREATE OR REPLACE FUNCTION "holdfast".holdfast_prune_check(offered text, refusal bigint) RETURNS boolean LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $body$
	BEGIN
		RAISE EXCEPTION 'holdfast: stale token: offered %, and the marks below % were pruned: the grant has ended; stop, and acquire the lock again', split_part(offered, '@', 1), refusal
		USING ERRCODE = 'ZHF15', DETAIL = format('offered %s, seen %s@%s', offered, refusal, split_part(offered, '@', 2));
	END
	$body$;

	CREATE OR REPLACE FUNCTION "holdfast".holdfast_prune_is_owner() RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
	BEGIN
		RETURN (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = '"holdfast".holdfast_gate_mark'::regclass);
	END
	$body$;

	-- A superuser may run the first prune, and the gate's owner the next.
	EXECUTE format('ALTER TABLE "holdfast".holdfast_prune_floor OWNER TO %s', (SELECT relowner::regrole FROM pg_class WHERE oid = marks));
	GRANT SELECT ON "holdfast".holdfast_prune_floor TO PUBLIC;
	GRANT EXECUTE ON FUNCTION "holdfast".holdfast_prune_refusal, "holdfast".holdfast_prune_check, "holdfast".holdfast_prune_is_owner TO PUBLIC;

	-- Without a refusal the strict function is not called, and a null satisfies the constraint.
	ALTER TABLE "holdfast".holdfast_gate_mark DROP CONSTRAINT IF EXISTS holdfast_prune, ADD CONSTRAINT holdfast_prune
	CHECK ("holdfast".holdfast_prune_check(token, "holdfast".holdfast_prune_refusal(lock, domain, slot, number))) NOT VALID;
	DROP TRIGGER holdfast_gate_keep ON "holdfast".holdfast_gate_mark;
	CREATE TRIGGER holdfast_gate_keep BEFORE UPDATE OR DELETE ON "holdfast".holdfast_gate_mark FOR EACH ROW
	WHEN (current_setting('holdfast.pruning', true) IS DISTINCT FROM 'on' OR NOT "holdfast".holdfast_prune_is_owner()) EXECUTE FUNCTION "holdfast".holdfast_gate_keep();
	ALTER TABLE "holdfast".holdfast_gate_mark ENABLE ALWAYS TRIGGER holdfast_gate_keep;
END
$holdfast$
