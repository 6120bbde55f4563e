-- Remembers earlier holders. These functions are called when a grant ends.

-- Adds a grant to the history. loss is null if it was healthy.
CREATE OR REPLACE FUNCTION @.holdfast_add_ending(r @.holdfast_request, s @.holdfast_session, at timestamptz, loss text)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	INSERT INTO @.holdfast_ending (lock, number, token, token_prefix, is_loss, cause, revoked, revoked_by,
		label, host, key, since, ended)
	VALUES (r.lock, r.number, r.token, r.token_prefix, loss IS NOT NULL, coalesce(loss, s.end_cause, 'released'),
		CASE WHEN r.revoke_at <= at THEN r.revoke_at END, r.revoked_by,
		coalesce(s.label, ''), coalesce(s.host, ''), r.key, r.since, at)
	ON CONFLICT DO NOTHING; -- a restore over live tables can bring a grant back

	-- Counting the rows is slow, so few calls do it.
	IF random() < 1.0 / 64 THEN
		DELETE FROM @.holdfast_ending
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_ending
			WHERE is_loss = (loss IS NOT NULL)
				AND ended <= (
					SELECT ended FROM @.holdfast_ending
					WHERE is_loss = (loss IS NOT NULL)
					ORDER BY ended DESC
					OFFSET 10000
					LIMIT 1)
			ORDER BY ended
			LIMIT 1000
			FOR UPDATE SKIP LOCKED));
	END IF;
END
$body$;

-- Notes when and where a scheduler's job has last held its lock.
CREATE OR REPLACE FUNCTION @.holdfast_note_last_hold(r @.holdfast_request, s @.holdfast_session, at timestamptz)
RETURNS void LANGUAGE plpgsql AS $body$
BEGIN
	INSERT INTO @.holdfast_last_hold AS last (lock, label, host, since, ended, last_number)
	VALUES (r.lock, coalesce(s.label, ''), coalesce(s.host, ''), r.since, at, r.number)
	ON CONFLICT (lock) DO UPDATE
	SET label = excluded.label,
		host = excluded.host,
		since = excluded.since,
		ended = excluded.ended,
		last_number = greatest(last.last_number, excluded.last_number);

	-- This reads the whole table, because an index would slow down each update. So few calls do it.
	IF random() < 1.0 / 1024 THEN
		DELETE FROM @.holdfast_last_hold
		WHERE ctid = ANY (ARRAY(
			SELECT ctid FROM @.holdfast_last_hold
			WHERE ended < now() - interval '90 days'
			LIMIT 10000
			FOR UPDATE SKIP LOCKED));
	END IF;
END
$body$;
