-- Whether the functions delete the maximum holds of released grants, as they do from revision 2.
-- Older ones make each keepalive slower, until a busy session loses its lease.
SELECT to_json(count(*) = 2)
FROM pg_proc
WHERE oid IN (to_regproc('@.holdfast_job_mark'), to_regproc('@.holdfast_job_revoked'))
	AND substring(prosrc FROM 'Holdfast engine revision ([0-9]+)')::int >= 2
