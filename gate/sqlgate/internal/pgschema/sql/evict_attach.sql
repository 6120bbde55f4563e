-- Attaches evict.sql to the gate's tables.
IF NOT evicts THEN
	-- No trigger moves a gate, and one must take no predicate lock on this table. NOT VALID
	-- keeps the functions from running for existing rows, also when a dump is restored.
	ALTER TABLE "holdfast".holdfast_gate DROP CONSTRAINT IF EXISTS holdfast_evict,
		ADD CONSTRAINT holdfast_evict CHECK (pg_trigger_depth() > 0 OR lock = '' OR active = '' OR "holdfast".holdfast_evict_on_move(lock, active)) NOT VALID;
	ALTER TABLE "holdfast".holdfast_gate_mark DROP CONSTRAINT IF EXISTS holdfast_evict,
		ADD CONSTRAINT holdfast_evict CHECK ("holdfast".holdfast_evict_on_raise(lock, domain, slot, number, raised_at)) NOT VALID;
	DROP TRIGGER IF EXISTS holdfast_evict ON "holdfast".holdfast_evict_queue;
	CREATE CONSTRAINT TRIGGER holdfast_evict AFTER INSERT ON "holdfast".holdfast_evict_queue
	DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION "holdfast".holdfast_evict_commit();
	ALTER TABLE "holdfast".holdfast_evict_queue ENABLE ALWAYS TRIGGER holdfast_evict;
END IF;
