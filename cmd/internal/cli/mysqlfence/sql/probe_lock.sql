-- Fails within 10 ms if the gate's records cannot be written. MySQL's shortest lock timeout is a second.
-- Format argument: the gate's database.
/*M! SET STATEMENT max_statement_time = 0.01 FOR */
SELECT /*+ MAX_EXECUTION_TIME(10) */ 1 FROM %s.holdfast_gate_connection WHERE FALSE FOR UPDATE
