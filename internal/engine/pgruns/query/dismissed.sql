-- The number of the newest run of lock $1 that would not count as failed. Nothing counts in a retired job.
SELECT json_build_object('LastDismissed', greatest(
	(SELECT max(number) FROM @.holdfast_job_note WHERE lock = $1::text AND dismissed),
	(SELECT CASE
			WHEN retired IS NULL THEN dismissed
			ELSE (SELECT max(number) FROM @.holdfast_run WHERE lock = $1::text)
		END
		FROM @.holdfast_job
		WHERE lock = $1::text)))
