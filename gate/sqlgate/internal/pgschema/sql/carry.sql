-- holdfast_carry, and the check of every carried token at the commit. A row trigger is not enough,
-- because a stale UPDATE that matches no row fires none, and other writes would still be committed.
--
-- A lock from a template needs no arming, so the check raises its mark. It uses only
-- INSERT ON CONFLICT, which sees rows newer than the snapshot and takes no predicate
-- locks that would make SERIALIZABLE writers of different locks fail each other.

-- Adds a token to this transaction, and limits its idle time. A successor does not end an idle
-- transaction of this kind, because some drivers would continue on a new connection, unfenced.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_carry(token text, silence interval DEFAULT '1.5 s') RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	IF coalesce(current_setting('holdfast.token', true), '') = '' THEN -- only the first token: the server's lock table is finite
		PERFORM pg_try_advisory_xact_lock_shared(hashtextextended('"holdfast".' || token, 0));
	END IF;
	PERFORM set_config('holdfast.token', concat(pg_current_xact_id(), ' ', token), true),
		"holdfast".holdfast_guard_limit('idle_in_transaction_session_timeout', silence),
		"holdfast".holdfast_guard_limit('tcp_user_timeout', silence),
		"holdfast".holdfast_guard_limit('lock_timeout', '3 s');
	PERFORM "holdfast".holdfast_guard_defer();
END
$body$;

CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_commit() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	admitted text := ' ' || pg_current_xact_id()::text || ' ' || NEW.token;
	part record;
BEGIN
	IF right(current_setting('holdfast.admitted', true), length(admitted)) = admitted THEN
		RETURN NULL; -- a table guard or the Go gate has queued the check
	END IF;
	part := "holdfast".holdfast_guard_parse(NEW.token);
	IF NOT "holdfast".holdfast_guard_templated(part.lock) OR EXISTS (SELECT FROM "holdfast".holdfast_guard_lock AS c WHERE c.lock = part.lock AND (c.slots > 1 OR c.shared)) THEN
		PERFORM "holdfast".holdfast_guard_admit(part.lock, NEW.token);
		RETURN NULL;
	END IF;
	INSERT INTO "holdfast".holdfast_gate AS g (lock, active) VALUES (part.lock, part.domain)
	ON CONFLICT (lock) DO UPDATE SET active = excluded.active WHERE "holdfast".holdfast_guard_unpinned(g.active, excluded.active);
	INSERT INTO "holdfast".holdfast_gate_mark AS m (lock, domain, slot, number, token, raised_at, raised_by)
	VALUES (part.lock, part.domain, part.slot, part.number, NEW.token, clock_timestamp(), "holdfast".holdfast_guard_session())
	ON CONFLICT (lock, domain, slot) DO UPDATE SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by
	WHERE "holdfast".holdfast_guard_verdict(m.lock, m.token, excluded.token) <> m.token;
	IF FOUND THEN
		PERFORM "holdfast".holdfast_guard_verdict(part.lock, NULL, NEW.token), "holdfast".holdfast_guard_durable(); -- the first mark had no conflict to be judged in
	END IF;
	RETURN NULL;
END
$body$;

-- Reports whether a gate has no domain yet, and refuses another domain than its own.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_unpinned(active text, offered text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	IF active NOT IN ('', offered) THEN
		RAISE EXCEPTION 'holdfast: the token is of domain %, but this gate serves domain %: connect to the lock service of that domain; if this database is a copy or that service is gone, run holdfast gate move --all --kind postgres --dsn DSN', offered, active USING ERRCODE = 'ZHF12';
	END IF;
	RETURN active = '';
END
$body$;

-- The next two functions insert a row only to queue its deferred trigger. They
-- delete it by TID: a sequential scan would conflict with every SERIALIZABLE writer.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_admit(guarded text, offered text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_tidscan = on SET jit = off AS $body$
DECLARE
	judged record := "holdfast".holdfast_guard_judge(guarded, offered, false);
	place tid;
BEGIN
	IF judged.seen IS NULL THEN
		RAISE EXCEPTION 'holdfast: the gate is not armed with token %: before the transaction, and before you read what it depends on, CALL "holdfast".holdfast_arm(''TOKEN'')', judged.its_number USING ERRCODE = 'ZHF19';
	END IF;
	INSERT INTO "holdfast".holdfast_gate_step AS s (lock, domain, slot, token) VALUES (guarded, judged.its_domain, judged.its_slot, judged.seen) RETURNING s.ctid INTO place;
	DELETE FROM "holdfast".holdfast_gate_step AS s WHERE s.ctid = place;
END
$body$;
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_defer() RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_tidscan = on AS $body$
DECLARE
	carried text := current_setting('holdfast.token', true);
	place tid;
BEGIN
	IF current_setting('holdfast.deferred', true) IS DISTINCT FROM carried AND NOT current_setting('transaction_read_only')::boolean
		AND split_part(carried, ' ', 1) = pg_current_xact_id()::text THEN -- a joined connection may carry none
		INSERT INTO "holdfast".holdfast_guard_carried AS c VALUES (substr(carried, strpos(carried, ' ') + 1)) RETURNING c.ctid INTO place;
		DELETE FROM "holdfast".holdfast_guard_carried AS c WHERE c.ctid = place;
		PERFORM set_config('holdfast.deferred', carried, true);
	END IF;
END
$body$;

IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('"holdfast".holdfast_guard_carried')) THEN
	CREATE UNLOGGED TABLE IF NOT EXISTS "holdfast".holdfast_guard_carried (token text NOT NULL);
	GRANT SELECT, INSERT, DELETE ON "holdfast".holdfast_guard_carried TO PUBLIC; -- it keeps no rows
	CREATE CONSTRAINT TRIGGER holdfast_guard_commit AFTER INSERT ON "holdfast".holdfast_guard_carried
	DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION "holdfast".holdfast_guard_commit();
	ALTER TABLE "holdfast".holdfast_guard_carried ENABLE ALWAYS TRIGGER holdfast_guard_commit;
END IF;
