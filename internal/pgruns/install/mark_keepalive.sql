-- Clients count a keepalive with holdfast_job in its text as an object of jobs. If it were the only
-- one, release 0.8.0 would take the schema for a half-restored one. So the name is in capitals until
-- jobs are installed, which changes neither what the function does nor its revision.
DECLARE
	definition text := pg_get_functiondef(to_regproc('@.holdfast_lock_keepalive'));
BEGIN
	IF 'jobs' = ANY (parts) THEN
		IF strpos(definition, 'HOLDFAST_JOB_revoked') > 0 THEN
			EXECUTE replace(definition, 'HOLDFAST_JOB_revoked', 'holdfast_job_revoked');
		END IF;
	ELSIF 'holdfast_lock_keepalive' = ANY (functions_to_write)
		AND to_regproc('@.holdfast_job_revoked') IS NULL
	THEN
		EXECUTE replace(definition, 'holdfast_job_revoked', 'HOLDFAST_JOB_revoked');
	END IF;
END;
