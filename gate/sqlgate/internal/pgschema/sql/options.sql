-- The options of locks that have several permits or accept shared tokens.

CREATE TABLE IF NOT EXISTS "holdfast".holdfast_guard_lock (
	lock text COLLATE "C" PRIMARY KEY,
	slots bigint NOT NULL CHECK (slots > 0),
	shared boolean NOT NULL -- shared tokens may write
);
GRANT SELECT ON "holdfast".holdfast_guard_lock TO PUBLIC;

-- Copies the options into the function holdfast_guard_saved_options, so that a schema-only dump
-- has them. Only that function's owner can do so.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_save_options() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	saved jsonb;
	options jsonb;
	revision_line text; -- without it, an older installer would put its functions back
BEGIN
	IF to_regprocedure('"holdfast".holdfast_guard_saved_options()') IS NOT NULL THEN
		saved := "holdfast".holdfast_guard_saved_options();
		revision_line := substring(pg_get_functiondef(to_regproc('"holdfast".holdfast_guard_saved_options')) FROM ' -- Holdfast gate revision [0-9]+ of [0-9a-f]+');
	END IF;
	SELECT coalesce(saved, '{}') || coalesce(jsonb_object_agg(c.lock, jsonb_build_object('slots', c.slots, 'shared', c.shared)), '{}') INTO options
	FROM "holdfast".holdfast_guard_lock AS c WHERE c.slots > 1 OR c.shared OR saved -> c.lock IS NOT NULL;
	IF options IS DISTINCT FROM saved THEN
		EXECUTE format('CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_saved_options() RETURNS jsonb LANGUAGE sql AS %L',
			format('SELECT %L::jsonb%s', options, revision_line));
	END IF;
EXCEPTION WHEN insufficient_privilege THEN
	RAISE WARNING 'holdfast: a schema-only dump will lack the options of this lock until the owner of schema "holdfast" runs holdfast gate sql install';
END
$body$;

CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_configure(its_lock text, its_slots bigint, may_share boolean) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	INSERT INTO "holdfast".holdfast_gate (lock, active) VALUES (its_lock, '') ON CONFLICT DO NOTHING;
	INSERT INTO "holdfast".holdfast_guard_lock (lock, slots, shared) VALUES (its_lock, its_slots, may_share)
	ON CONFLICT (lock) DO UPDATE SET slots = excluded.slots, shared = excluded.shared;
	PERFORM "holdfast".holdfast_guard_save_options();
END
$body$;
