-- Gates may refuse the token of a revoked reader, so nobody may join those who share it.
UPDATE @.holdfast_lock_request
SET incarnation = (incarnation::jsonb || jsonb_build_object('sealed', true))::text
WHERE lock = revocation.lock
	AND state = 'waiting'
	AND number IS NOT NULL
	AND CASE WHEN state = 'waiting' THEN incarnation::json->'shared' IS NOT NULL END
	AND (SELECT state || '' = 'waiting' FROM @.holdfast_lock_request
		WHERE (session, lane, n) = (revocation.session, revocation.lane, revocation.n));
