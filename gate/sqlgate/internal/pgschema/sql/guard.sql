-- Guarded tables, which refuse a write unless it carries a current token or its connection has joined one.
--
-- The setting holdfast.token has the transaction's ID and its token. Without the ID, a trigger could
-- not tell it from a value that another client left in a pooled session. The first guarded write
-- judges the token, queues the commit check, and records that in holdfast.admitted. A rollback to a
-- savepoint undoes the settings and the check together. Each schema has its own marks, so
-- holdfast.admitted_by names the one that has checked. The last release's Go gate leaves it empty.

-- Reports whether the last token is of another lock, and holdfast_fence has queued the commit check
-- of a token of this lock. Its caller fixes the search path.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_fenced_earlier(guarded text, last_token text) RETURNS boolean LANGUAGE plpgsql AS $body$
DECLARE
	fenced text[] := string_to_array(current_setting('holdfast.fenced', true), ' '); -- the ticket, then schema || token
	entry text;
BEGIN
	IF split_part(fenced[1], '/', 1) IS DISTINCT FROM pg_current_xact_id()::text THEN
		RETURN false;
	END IF;
	FOREACH entry IN ARRAY fenced[2:] LOOP
		CONTINUE WHEN NOT starts_with(entry, '"holdfast"');
		IF ("holdfast".holdfast_guard_parse(substr(entry, length('"holdfast"') + 1))).lock = guarded THEN
			RETURN ("holdfast".holdfast_guard_parse(last_token)).lock <> guarded;
		END IF;
	END LOOP;
	RETURN false;
END
$body$;

-- The trigger of guarded tables; its argument is the lock.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	carried text := coalesce(current_setting('holdfast.token', true), '');
	admitted text := coalesce(current_setting('holdfast.admitted', true), '');
	own text := pg_current_xact_id()::text;
	joined text;
BEGIN
	IF current_setting('holdfast.unguarded', true) <> '' THEN
		IF "holdfast".holdfast_guard_bypassed(TG_RELID) THEN
			IF TG_OP = 'DELETE' THEN
				RETURN OLD;
			END IF;
			RETURN NEW;
		END IF;
	END IF;
	IF (split_part(carried, ' ', 1) <> own
			OR admitted <> TG_ARGV[0] || ' ' || carried
			OR coalesce(current_setting('holdfast.admitted_by', true), '') NOT IN ('', '"holdfast".'))
		AND current_setting('holdfast.joined', true) IS DISTINCT FROM own || ' ' || TG_ARGV[0] || ' "holdfast".'
	THEN
		BEGIN
			joined := "holdfast".holdfast_join_token(TG_ARGV[0]);
		EXCEPTION WHEN insufficient_privilege THEN
			NULL; -- this role cannot have joined, and gets the usual refusal
		END;
		IF joined IS NOT NULL THEN
			joined := set_config('holdfast.joined', own || ' ' || TG_ARGV[0] || ' "holdfast".', true);
		ELSIF split_part(carried, ' ', 1) <> own THEN
			RAISE EXCEPTION 'holdfast: table %.% is guarded by lock "%", and this transaction carries no fencing token', quote_ident(TG_TABLE_SCHEMA), quote_ident(TG_TABLE_NAME), TG_ARGV[0]
			USING ERRCODE = 'ZHF10', HINT = 'Write it in a fenced block or job, under holdfast run --fence, or after SELECT "holdfast".holdfast_carry(''TOKEN''). For a migration or a fixture, the owner of the table can begin the transaction with SELECT "holdfast".holdfast_unguarded().';
		-- A job under two locks may write the tables of both. That must not be recorded as
		-- admitted, or the commit would skip the check of the last token.
		ELSIF NOT "holdfast".holdfast_guard_fenced_earlier(TG_ARGV[0], substr(carried, length(own) + 2)) THEN
			PERFORM "holdfast".holdfast_guard_admit(TG_ARGV[0], substr(carried, length(own) + 2));
			PERFORM set_config('holdfast.admitted', TG_ARGV[0] || ' ' || carried, true), set_config('holdfast.admitted_by', '"holdfast".', true);
		END IF;
	END IF;
	IF TG_OP = 'DELETE' THEN
		RETURN OLD;
	END IF;
	RETURN NEW;
END
$body$;

-- A table, its partitions, and the tables that inherit from it.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_family(root regclass) RETURNS TABLE (member regclass, cloned boolean) LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $body$
	WITH RECURSIVE family AS (
		SELECT root::oid AS id, 0 AS depth
		UNION ALL SELECT i.inhrelid, f.depth + 1 FROM pg_inherits AS i JOIN family AS f ON i.inhparent = f.id
	)
	SELECT c.oid::regclass, bool_or(c.relispartition AND f.depth > 0) FROM family AS f JOIN pg_class AS c ON c.oid = f.id
	WHERE c.relkind IN ('r', 'p') GROUP BY c.oid ORDER BY min(f.depth), c.oid
$body$;
-- The triggers fire ALWAYS: also where session_replication_role is replica.
-- Partitions get the one for rows from their parent, also those made later.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_triggers(root regclass, calls text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	t record;
BEGIN
	IF (SELECT c.relkind NOT IN ('r', 'p') FROM pg_class AS c WHERE c.oid = root) THEN
		RAISE EXCEPTION 'holdfast: % is not a table: guard the tables behind it', root USING ERRCODE = 'wrong_object_type';
	END IF;
	FOR t IN SELECT * FROM "holdfast".holdfast_guard_family(root) LOOP
		IF NOT t.cloned THEN
			EXECUTE format('CREATE TRIGGER holdfast_guard BEFORE INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW EXECUTE FUNCTION %s', t.member, calls);
		END IF;
		EXECUTE format('CREATE TRIGGER holdfast_guard_all BEFORE TRUNCATE ON %s FOR EACH STATEMENT EXECUTE FUNCTION %s', t.member, calls);
		EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER holdfast_guard, ENABLE ALWAYS TRIGGER holdfast_guard_all', t.member);
	END LOOP;
END
$body$;
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_install(root regclass, its_lock text, its_slots bigint DEFAULT 1, may_share boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	PERFORM "holdfast".holdfast_guard_configure(its_lock, its_slots, may_share);
	PERFORM "holdfast".holdfast_guard_replace(root, its_lock);
	PERFORM "holdfast".holdfast_guard_triggers(root, format('"holdfast".holdfast_guard(%L)', its_lock));
END
$body$;
-- Removes a table's guard before another is installed, with a warning if its lock differs.
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_replace(root regclass, next_lock text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	previous text := (SELECT CASE WHEN t.tgnargs = 0 THEN "holdfast".holdfast_guard_pattern(p.prosrc) ELSE convert_from(btrim(t.tgargs, decode('00', 'hex')), getdatabaseencoding()) END
		FROM pg_trigger AS t JOIN pg_proc AS p ON p.oid = t.tgfoid WHERE t.tgrelid = root AND t.tgname = 'holdfast_guard');
BEGIN
	IF previous <> next_lock THEN
		RAISE WARNING 'holdfast: this replaces the guard of table % by lock "%": a table has one guard; for several locks use a lock template', root, replace(previous, '%s', '{...}') USING ERRCODE = '01HF1';
	END IF;
	PERFORM "holdfast".holdfast_guard_remove(root);
END
$body$;
CREATE OR REPLACE FUNCTION "holdfast".holdfast_guard_remove(root regclass) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	t record;
	-- Found by its trigger: after a restore the OID in its name is not the table's.
	generated regprocedure := (SELECT p.oid FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid
		WHERE g.tgrelid = root AND g.tgname = 'holdfast_guard' AND starts_with(p.proname, 'holdfast_row_'));
BEGIN
	FOR t IN SELECT * FROM "holdfast".holdfast_guard_family(root) LOOP
		EXECUTE format('DROP TRIGGER IF EXISTS holdfast_guard ON %s', t.member);
		EXECUTE format('DROP TRIGGER IF EXISTS holdfast_guard_all ON %s', t.member);
	END LOOP;
	IF generated IS NOT NULL AND NOT EXISTS (SELECT FROM pg_trigger AS g WHERE g.tgfoid = generated) THEN
		EXECUTE format('DROP FUNCTION %s', generated);
	END IF;
END
$body$;
