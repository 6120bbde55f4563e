SELECT @.holdfast_job_start_failed($1::text, $2::text, $3::text, $4::text, $5::text, $6::bigint * interval '1 ms')
FROM @.holdfast_job_enter($1::text)
