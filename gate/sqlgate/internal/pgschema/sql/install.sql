DO $holdfast$
-- Creates or upgrades Holdfast's PostgreSQL gate. This is one statement, and it can be repeated.
DECLARE
	previous_timeout text := current_setting('lock_timeout');
	upgrading boolean := to_regclass('"holdfast".holdfast_gate') IS NOT NULL;
BEGIN
PERFORM set_config('lock_timeout', '3s', true);
PERFORM pg_advisory_xact_lock(7525352680829580148); -- one installer at a time
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = btrim('"holdfast"', '"')) THEN
	CREATE SCHEMA "holdfast";
END IF;
IF to_regclass('"holdfast".holdfast_gate') IS NULL THEN
{{tables}}
END IF;

{{repair}}
-- Only their owner may replace the functions, and other roles install guards too. So compare them first.
IF to_regclass('"holdfast".holdfast_guard_lock') IS NULL OR to_regclass('"holdfast".holdfast_guard_carried') IS NULL OR (
	SELECT encode(sha256(convert_to(string_agg(body, '' ORDER BY body COLLATE "C"), 'UTF8')), 'hex')
	FROM pg_proc, replace(replace(prosrc, '"holdfast"', ''), chr(13), '') AS body
	WHERE pronamespace = to_regnamespace('"holdfast"') AND proname = ANY ('{{names}}')
) IS DISTINCT FROM '{{checksum}}' THEN
BEGIN
IF upgrading AND to_regproc('"holdfast".holdfast_fence') IS NULL THEN
	RAISE WARNING 'holdfast: this upgrade removes the default time limits of fenced transactions in current clients. The next holder ends an older transaction instead, which needs the same login role or pg_signal_backend. Set an idle limit while older releases take the same locks.';
END IF;

{{functions}}
{{upgrade}}
EXCEPTION WHEN insufficient_privilege THEN
	RAISE EXCEPTION 'holdfast: cannot create or upgrade the functions in schema "holdfast" (%): install once as their owner or as a superuser', SQLERRM USING ERRCODE = SQLSTATE;
END;
END IF;

PERFORM "holdfast".holdfast_guard_add_bypass(), "holdfast".holdfast_guard_save_options();
PERFORM set_config('lock_timeout', previous_timeout, true);
END
$holdfast$;
