-- Why grants of lock $1 are revoked, by their numbers. Some of them may have ended.
SELECT json_build_object('Revocations', json_object_agg(number, json_build_object('Cause', cause, 'By', revoked_by)))
FROM @.holdfast_job_revocation
WHERE lock = $1::text
	AND due <= now()
