-- These have the arguments of the engine's general functions, but make their call in a list.

-- The second call changes nothing. Without it, the list would not try to serve the first as a usual one.
CREATE FUNCTION public.listed(own jsonb) RETURNS json LANGUAGE sql AS $$
	SELECT nullif((answers->0)::text, 'null')::json
	FROM holdfast.holdfast_serve(jsonb_build_array(own, '{"action": "confirm", "used": true}'::jsonb)) AS answers
$$;

CREATE FUNCTION public.listed_acquire(
	session text, lane bigint, n bigint, lock text, only_try boolean, permits int DEFAULT NULL,
	shared boolean DEFAULT NULL, awaits_limit boolean DEFAULT NULL, max_hold_ms bigint DEFAULT NULL,
	kind text DEFAULT NULL, key text DEFAULT NULL, retry_failed boolean DEFAULT NULL,
	await_outcome boolean DEFAULT NULL, will_confirm boolean DEFAULT NULL, remember_ms bigint DEFAULT NULL,
	schedule text DEFAULT NULL)
RETURNS json LANGUAGE sql AS $$
	SELECT public.listed(to_jsonb(own)) FROM (
		SELECT 'acquire' AS action, session, lane, n, lock, only_try, permits, shared, awaits_limit, max_hold_ms, kind,
			key, retry_failed, await_outcome, will_confirm, remember_ms, schedule) AS own
$$;

CREATE FUNCTION public.listed_confirm(lock text, number bigint, used boolean) RETURNS json LANGUAGE sql AS $$
	SELECT public.listed(to_jsonb(own)) FROM (SELECT 'confirm' AS action, lock, number, used) AS own
$$;

CREATE FUNCTION public.listed_release(
	session text, lane bigint, n bigint, lock text, number bigint DEFAULT NULL, reported text DEFAULT NULL,
	exit_code int DEFAULT NULL, signal text DEFAULT NULL)
RETURNS json LANGUAGE sql AS $$
	SELECT public.listed(to_jsonb(own)) FROM (
		SELECT CASE WHEN reported IS NULL THEN 'drop' ELSE 'release' END AS action, session, lane, n, lock, number,
			reported = 'failed' AS failed, exit_code, signal) AS own
$$;
