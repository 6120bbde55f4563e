-- Whether the current database has any part of the gate, and whether it has the procedures that every client needs.
-- The MariaDB gate has no holdfast_gate_writer.
SELECT COUNT(*) > 0 OR EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_writer'),
  COUNT(*) = 7
FROM information_schema.ROUTINES
WHERE routine_schema = DATABASE()
  AND routine_name IN ('holdfast_check', 'holdfast_judge', 'holdfast_carry', 'holdfast_seal', 'holdfast_evict', 'holdfast_arm', 'holdfast_move')
