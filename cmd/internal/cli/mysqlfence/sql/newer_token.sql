-- The highest token of a lock and a domain. An arming announces its token before it kills any connection,
-- and raises the mark afterwards. There is no row if the mark is too old, because it then comes from a dump.
-- Format arguments: the gate's database, the lock, the domain, and the greatest age in seconds.
SELECT GREATEST(mark.number, IFNULL(intent.number, 0))
FROM %[1]s.holdfast_gate_mark AS mark
LEFT JOIN %[1]s.holdfast_gate_intent AS intent USING (lock_name, domain, slot)
WHERE lock_name = x'%[2]x' AND domain = '%[3]s' AND slot = 0
  AND mark.raised_at > UTC_TIMESTAMP(6) - INTERVAL %[4]d SECOND
