-- Changes what revision 1 has left outside the functions above. Clients recognize
-- a gate whose lock templates accept an unarmed token by holdfast_guard_unpinned.
DROP FUNCTION IF EXISTS "holdfast".holdfast_guard_unpinned(text, text), "holdfast".holdfast_guard_snapshot_outdated();
ALTER FUNCTION "holdfast".holdfast_gate_check() SET enable_seqscan = off SET jit = off;
