-- The highest token of the lock $2, the domain $3 and the slot $4. An arming announces its token before it
-- ends any session, and raises the mark afterwards.
-- There is no row if the gate's objects are not $6, or its mark is older than $5 seconds: both come from a dump.
-- Format arguments: the tables of marks and intents, and the query for the objects in the schema $1.
SELECT greatest(mark.number, intent.number)
FROM %s AS mark
LEFT JOIN %s AS intent USING (lock, domain, slot)
WHERE lock = $2
	AND domain = $3
	AND slot = $4
	AND mark.raised_at > now() - make_interval(secs => $5)
	AND (%s) = $6
