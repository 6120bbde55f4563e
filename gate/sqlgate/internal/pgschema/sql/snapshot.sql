-- Refusing LOCK TABLE under a snapshot that the gate has started.
--
-- Above READ COMMITTED, a transaction that begins with LOCK TABLE sees every write to that table. In a
-- fenced block, the gate's own query comes first and fixes the snapshot. No statement can avoid that.
-- The gate cannot see what other transactions have written since, so the commit always fails.

-- A table that this transaction has locked against writers, or null.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_snapshot_locked() RETURNS oid LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $body$
BEGIN
	RETURN (SELECT l.relation FROM pg_locks AS l WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation'
		AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
		AND (SELECT c.relkind IN ('r', 'p') AND c.relpersistence <> 't' FROM pg_class AS c WHERE c.oid = l.relation) LIMIT 1);
END
$body$;

CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_snapshot_commit() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	locked oid := "holdfast".holdfast_guard_snapshot_locked();
BEGIN
	IF locked IS NULL THEN
		RETURN NULL;
	END IF;
	-- DDL and TRUNCATE take the same locks. Visible rows that are no older than this transaction are its own.
	IF NOT EXISTS (SELECT FROM (SELECT xmin FROM pg_class WHERE relpersistence <> 't' UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = locked
		UNION ALL SELECT xmin FROM pg_trigger WHERE tgrelid = locked UNION ALL SELECT xmin FROM pg_constraint WHERE locked IN (conrelid, confrelid)) AS o (id)
		WHERE age(o.id) BETWEEN -1000000 AND 0) THEN
		RAISE EXCEPTION 'holdfast: the snapshot of this fenced block is older than its lock on table %, so it may have missed writes '
			'that a LOCK TABLE waited for: use READ COMMITTED, or fence the whole job', locked::regclass
		USING ERRCODE = 'invalid_transaction_state';
	END IF;
	RETURN NULL;
END
$body$;

-- Queues that trigger in the manner of holdfast_guard_admit, unless LOCK TABLE has come first.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_snapshot_watch() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_tidscan = on SET jit = off AS $body$
DECLARE
	place tid;
BEGIN
	IF current_setting('transaction_isolation') <> 'read uncommitted' AND "holdfast".holdfast_guard_snapshot_locked() IS NULL THEN
		INSERT INTO "holdfast".holdfast_guard_snapshot_queue AS q DEFAULT VALUES RETURNING q.ctid INTO place;
		DELETE FROM "holdfast".holdfast_guard_snapshot_queue AS q WHERE q.ctid = place;
	END IF;
END
$body$;

IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('"holdfast".holdfast_guard_snapshot_queue')) THEN
	CREATE UNLOGGED TABLE IF NOT EXISTS "holdfast".holdfast_guard_snapshot_queue (unused boolean);
	GRANT SELECT, INSERT, DELETE ON "holdfast".holdfast_guard_snapshot_queue TO PUBLIC; -- it keeps no rows
	CREATE CONSTRAINT TRIGGER holdfast_guard_snapshot_commit AFTER INSERT ON "holdfast".holdfast_guard_snapshot_queue
	DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION "holdfast".holdfast_guard_snapshot_commit();
	ALTER TABLE "holdfast".holdfast_guard_snapshot_queue ENABLE ALWAYS TRIGGER holdfast_guard_snapshot_commit;
END IF;
