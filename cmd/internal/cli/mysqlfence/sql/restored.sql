-- Has a row if the table of records is newer than the lock's mark, as only a restore makes it. The row says whether
-- a relay lives whose records are incomplete. Set the time zone to UTC, and call holdfast_find_relay first.
-- Format argument: the lock.
SELECT @relay IS NOT NULL FROM information_schema.TABLES
WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection'
  -- create_time has whole seconds. The dump may be older than the lock, and then only the other marks tell.
  AND create_time + INTERVAL 1 SECOND > IFNULL(
    (SELECT MAX(raised_at) FROM holdfast_gate_mark WHERE lock_name = x'%[1]x'),
    (SELECT MAX(raised_at) FROM holdfast_gate_mark))
  -- A relay whose records are complete has lost none.
  AND (@relay IS NOT NULL OR NOT EXISTS (
    SELECT 1 FROM holdfast_gate_connection JOIN information_schema.PROCESSLIST ON id = conn
    WHERE lock_name = x'%[1]x' AND started = @holdfast_started AND relayed <> conn))
