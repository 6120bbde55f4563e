-- Lets a revocation overtake its grant on the PostgreSQL engine. Run it after the installer.
--
-- The first request is granted, and "ann" revokes the grant at once. Its polls are told to wait until
-- the session has sent four keepalives, and then get the grant's original answer. If a test sets
-- outlasts_listing, the holder's time to stop ends at the second keepalive, and no later one lists
-- the revocation. All other requests get the engine's own answers.
CREATE TABLE public.late_grant (
	request text,
	answer json,
	keepalives int NOT NULL DEFAULT 0,
	outlasts_listing boolean NOT NULL DEFAULT false
);
INSERT INTO public.late_grant DEFAULT VALUES;

ALTER FUNCTION holdfast.holdfast_acquire RENAME TO real_acquire;
CREATE FUNCTION holdfast.holdfast_acquire(
	of_session text, of_lane bigint, of_n bigint, of_lock text, only_try boolean,
	of_permits int, shared boolean, awaits_limit boolean, max_hold_ms bigint, of_kind text,
	of_key text, retry_failed boolean, await_outcome boolean, will_confirm boolean, remember_ms bigint,
	of_schedule text, of_origin text)
RETURNS json LANGUAGE plpgsql AS $$
DECLARE
	asking text := concat_ws('.', of_session, of_lane, of_n);
	late public.late_grant;
BEGIN
	SELECT * INTO STRICT late FROM public.late_grant FOR UPDATE;
	IF late.request IS NULL THEN
		late.answer := holdfast.real_acquire(of_session, of_lane, of_n, of_lock, only_try);
		PERFORM holdfast.holdfast_revoke(of_lock, (late.answer->>'number')::bigint, 'ann', false);
		UPDATE public.late_grant SET request = asking, answer = late.answer;
	ELSIF late.request <> asking THEN
		RETURN holdfast.real_acquire(of_session, of_lane, of_n, of_lock, only_try);
	END IF;
	IF late.keepalives < 4 THEN
		RETURN json_build_object('state', 'waiting', 'ticket', 1, 'holder', NULL, 'waiters', 1, 'ahead', 0);
	END IF;
	RETURN late.answer;
END
$$;

CREATE FUNCTION public.count_keepalive()
RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
	UPDATE public.late_grant SET keepalives = keepalives + 1 WHERE request IS NOT NULL;
	UPDATE holdfast.holdfast_request
	SET told = told - 2 * NEW.ttl
	WHERE (SELECT outlasts_listing FROM public.late_grant);
	RETURN NULL;
END
$$;
CREATE TRIGGER count_keepalive AFTER UPDATE OF heard ON holdfast.holdfast_session
FOR EACH ROW EXECUTE FUNCTION public.count_keepalive();
