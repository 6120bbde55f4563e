LOCK TABLE @.holdfast_job, @.holdfast_job_note, @.holdfast_job_unstarted, @.holdfast_job_revocation IN ACCESS SHARE MODE;
