-- Reports whether a client can use the engine as it is, and fails if no installer can help it. protocol is the
-- revision that the client needs. The installer defines holdfast_version.
CREATE OR REPLACE FUNCTION @.holdfast_is_usable(protocol int)
RETURNS boolean LANGUAGE plpgsql AS $body$
DECLARE
	oldest_protocol CONSTANT int := 7;
	installed record;
	forbidden regclass;
BEGIN
	-- This waits for a restore in one transaction, so that the rest judges what that has brought.
	LOCK TABLE @.holdfast_session IN ACCESS SHARE MODE;

	IF protocol < oldest_protocol THEN
		RAISE 'this client is too old for the engine in schema %: upgrade it', btrim('@', '"');
	END IF;

	-- Any other restore creates the indexes last. One of an older dump leaves that release's tables beside these.
	installed := @.holdfast_version();
	IF installed.revision < protocol
		OR EXISTS (SELECT FROM unnest(installed.relations) AS name WHERE to_regclass('@.' || name) IS NULL)
		OR to_regclass('@.holdfast_lock') IS NOT NULL
	THEN
		RETURN false;
	END IF;

	IF (SELECT seqcache > 1 FROM pg_sequence WHERE seqrelid = to_regclass('@.holdfast_token')) THEN
		RAISE 'the sequence of tokens has a cache, so tokens could fall; run: ALTER SEQUENCE @.holdfast_token CACHE 1';
	END IF;

	-- Some rights are needed only after a restart or a long hold, and a failure then would cost more.
	SELECT oid INTO forbidden
	FROM pg_class, unnest(CASE relkind
		WHEN 'r' THEN ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']
		WHEN 'S' THEN ARRAY['UPDATE']
		WHEN 'v' THEN ARRAY['SELECT']
	END) AS privilege
	WHERE oid = ANY (ARRAY(SELECT to_regclass('@.' || name)::oid FROM unnest(installed.relations) AS name))
		AND NOT has_table_privilege(oid, privilege)
	LIMIT 1;
	IF FOUND THEN
		RAISE insufficient_privilege USING MESSAGE = format('permission denied for %s', forbidden);
	END IF;
	RETURN true;
END
$body$;
