-- Whether the next holder would learn of this relay if it died now. It gives up quickly on a locked table.
-- Format arguments: the gate's database, and the lock.
/*M! SET STATEMENT max_statement_time = 0.05 FOR */
SELECT /*+ MAX_EXECUTION_TIME(50) */
  EXISTS (SELECT 1 FROM %[1]s.holdfast_gate_connection WHERE lock_name = x'%[2]x' AND started = @holdfast_started AND conn = CONNECTION_ID())
  OR EXISTS (SELECT 1 FROM %[1]s.holdfast_suspect WHERE lock_name = x'%[2]x' AND conn = CONNECTION_ID())
