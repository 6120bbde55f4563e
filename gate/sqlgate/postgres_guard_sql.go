package sqlgate

// guardSchema is what refuses writes to a guarded table by transactions that no
// gate has judged; @ stands for the schema, which has the gate's tables. It may
// be run again at any time.
//
// A transaction carries a token as the setting holdfast.token: its own number, a
// blank, and the token. The number is what makes it this transaction's: a
// trigger cannot tell what SET LOCAL has set from what another client of a
// pooled session has left there with SET. The first write to a guarded table
// judges the token as fence.Judge does, in the same order, queues the check at
// the commit that Postgres.Do queues too (a row of holdfast_gate_step), and
// notes in holdfast.admitted that it has. Both settings and the check go away
// together when a savepoint is rolled back. commitSchema covers transactions
// that write no guarded row.
//
// The check runs at PREPARE TRANSACTION as at COMMIT. The locks that it takes stay
// with the prepared transaction, so that no newer token can be armed until that
// one has ended.
var guardSchema = `
CREATE TABLE IF NOT EXISTS @.holdfast_guard_lock (
	lock text COLLATE "C" PRIMARY KEY,
	slots bigint NOT NULL CHECK (slots > 0),
	shared boolean NOT NULL -- shared tokens may write
);
GRANT SELECT ON @.holdfast_guard_lock TO PUBLIC;

-- The name in a token's text form, or null if it is not in canonical form.
CREATE OR REPLACE FUNCTION @.holdfast_guard_name(escaped text) RETURNS text LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	name text := escaped;
BEGIN
	IF strpos(escaped, '%') > 0 THEN
		IF escaped ~ '%(?![0-9A-F]{2})' OR escaped ~ '%(2[DEF]|3[0-9]|4[1-9A-F]|5[0-9AF]|6[1-9A-F]|7[0-9AEF]|[01][0-9A-F]|C2%[89])' THEN
			RETURN NULL; -- a needless escape, or a control character
		END IF;
		SELECT convert_from(decode(string_agg(CASE WHEN p.part[1] LIKE '\%%' THEN substr(p.part[1], 2) ELSE encode(convert_to(p.part[1], 'UTF8'), 'hex') END, '' ORDER BY p.place), 'hex'), 'UTF8')
		INTO name FROM regexp_matches(escaped, '%..|[^%]', 'g') WITH ORDINALITY AS p (part, place);
	END IF;
	RETURN CASE WHEN octet_length(convert_to(name, 'UTF8')) <= 512 THEN name END;
EXCEPTION WHEN character_not_in_repertoire OR untranslatable_character THEN
	RETURN NULL;
END
$body$;

-- What a token's text form says; lock is null if it is not in canonical form.
CREATE OR REPLACE FUNCTION @.holdfast_guard_parse(token text, OUT number bigint, OUT domain text, OUT incarnation text, OUT mode text, OUT slot bigint, OUT expired boolean, OUT lock text)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	part text[] := regexp_match(token, '^([1-9][0-9]{0,18})@([0-9a-f]{32})\.([0-9a-f]{16})\.([xsr])(0|[1-9][0-9]{0,9})(e?)\.([-A-Za-z0-9_.~/%]+)$');
BEGIN
	IF part[1]::numeric <= 9223372036854775807 AND part[5]::numeric <= 4294967295 AND part[2] <> repeat('0', 32) THEN
		number := part[1]; domain := part[2]; incarnation := part[3]; mode := part[4]; slot := part[5];
		expired := part[6] = 'e'; lock := @.holdfast_guard_name(part[7]);
	END IF;
END
$body$;

-- Judges a token for a lock as fence.Judge does. seen is the mark if the token
-- equals it, and null if the token is higher.
CREATE OR REPLACE FUNCTION @.holdfast_guard_judge(guarded text, offered text, arming boolean, OUT its_domain text, OUT its_slot bigint, OUT its_number bigint, OUT seen text)
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	part record := @.holdfast_guard_parse(offered);
	kept record;
BEGIN
	IF part.lock IS NULL THEN
		RAISE EXCEPTION 'holdfast: malformed: "%" is not a fencing token: want NUMBER@DOMAIN.INCARNATION.MODESLOT.LOCK as the lock service printed it', left(offered, 64) USING ERRCODE = 'ZHF11';
	END IF;
	its_number := part.number; its_domain := part.domain; its_slot := part.slot;
	SELECT g.active, coalesce(c.slots, 1) AS slots, coalesce(c.shared, false) AS shared, m.number, m.token, i.number AS announced, i.token AS newer INTO kept
	FROM (SELECT guarded COLLATE "C" AS lock) AS k
	LEFT JOIN @.holdfast_gate AS g ON g.lock = k.lock
	LEFT JOIN @.holdfast_guard_lock AS c ON c.lock = k.lock
	LEFT JOIN @.holdfast_gate_mark AS m ON m.lock = k.lock AND m.domain = its_domain AND m.slot = its_slot
	LEFT JOIN @.holdfast_gate_intent AS i ON i.lock = k.lock AND i.domain = its_domain AND i.slot = its_slot;
	IF kept.active IS NULL AND NOT @.holdfast_guard_templated(guarded) THEN
		RAISE EXCEPTION 'holdfast: this database has no gate for lock "%": acquire the lock that guards the data, or install a guard for this one', guarded USING ERRCODE = 'ZHF13';
	ELSIF kept.active <> '' AND kept.active <> its_domain THEN
		RAISE EXCEPTION 'holdfast: token % is of domain %, but this gate serves domain %: connect to the lock service of that domain, or have an operator move the gate', its_number, its_domain, kept.active USING ERRCODE = 'ZHF12';
	ELSIF part.lock <> guarded THEN
		RAISE EXCEPTION 'holdfast: token % is for lock "%", but the table is guarded by lock "%": acquire that lock', its_number, left(part.lock, 64), guarded USING ERRCODE = 'ZHF13';
	ELSIF its_slot >= kept.slots THEN
		RAISE EXCEPTION 'holdfast: token % is for slot %, but the guard allows slots 0 … %: install it with as many slots as the lock has permits', its_number, its_slot, kept.slots - 1 USING ERRCODE = 'ZHF14';
	ELSIF its_number < kept.number THEN
		RAISE EXCEPTION 'holdfast: stale token: offered %, already seen %: the grant was lost and another holder has been here; stop, and acquire the lock again', its_number, kept.number
		USING ERRCODE = 'ZHF15', DETAIL = format('offered %s, seen %s', offered, kept.token);
	ELSIF its_number = kept.number AND part.incarnation <> split_part(split_part(kept.token, '@', 2), '.', 2) THEN
		RAISE EXCEPTION 'holdfast: forked domain: token % was minted twice: two lock services continue one domain; stop one of them, and restore the other with a raised epoch', its_number
		USING ERRCODE = 'ZHF16', DETAIL = format('offered %s, seen %s', offered, kept.token);
	ELSIF part.mode = 's' AND NOT kept.shared THEN
		RAISE EXCEPTION 'holdfast: token % is shared, and this guard accepts exclusive tokens only: acquire the lock exclusively, or install the guard to allow shared tokens', its_number USING ERRCODE = 'ZHF17';
	ELSIF part.mode = 'r' AND NOT arming THEN
		RAISE EXCEPTION 'holdfast: token % is a revocation token: it can arm a gate, and never write; acquire the lock to write', its_number USING ERRCODE = 'ZHF18';
	ELSIF kept.announced > its_number AND NOT arming THEN
		RAISE EXCEPTION 'holdfast: stale token: offered %, and % is being armed: the grant was lost; stop, and acquire the lock again', its_number, kept.announced
		USING ERRCODE = 'ZHF15', DETAIL = format('offered %s, seen %s', offered, kept.newer);
	ELSIF its_number = kept.number THEN
		seen := kept.token;
	ELSIF part.expired THEN
		RAISE EXCEPTION 'holdfast: the signed form of token % has expired, and may not raise the mark: have the lock service sign the grant anew', its_number USING ERRCODE = 'ZHF21';
	END IF;
END
$body$;

-- The trigger of guarded tables; its argument is the lock.
CREATE OR REPLACE FUNCTION @.holdfast_guard() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	carried text := coalesce(current_setting('holdfast.token', true), '');
	admitted text := coalesce(current_setting('holdfast.admitted', true), '');
	own text := pg_current_xact_id()::text;
BEGIN
	IF split_part(carried, ' ', 1) <> own THEN
		RAISE EXCEPTION 'holdfast: table %.% is guarded by lock "%", and this transaction carries no fencing token', quote_ident(TG_TABLE_SCHEMA), quote_ident(TG_TABLE_NAME), TG_ARGV[0]
		USING ERRCODE = 'ZHF10', HINT = 'Acquire the lock, and begin the transaction with: SELECT @.holdfast_carry(''TOKEN''). A token that SET or SET LOCAL has set does not count: it may be left over from another client of the session.';
	END IF;
	IF admitted <> TG_ARGV[0] || ' ' || carried THEN
		PERFORM @.holdfast_guard_admit(TG_ARGV[0], substr(carried, length(own) + 2));
		PERFORM set_config('holdfast.admitted', TG_ARGV[0] || ' ' || carried, true);
	END IF;
	IF TG_OP = 'DELETE' THEN
		RETURN OLD;
	END IF;
	RETURN NEW;
END
$body$;

-- Has this transaction carry a token. The server ends it when its client is
-- silent for longer than silence, or takes no more of the rows that it has asked
-- for: the rows that it has written are locked.
CREATE OR REPLACE FUNCTION @.holdfast_carry(token text, silence interval DEFAULT '1.5 s') RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	most text := ceil(extract(epoch FROM silence) * 1000)::bigint || 'ms';
BEGIN
	IF coalesce(current_setting('holdfast.token', true), '') = '' THEN -- only the first token: the server's lock table is finite
		PERFORM ` + tagSession("token") + `;
	END IF;
	PERFORM set_config('holdfast.token', concat(pg_current_xact_id(), ' ', token), true),
		` + shorter("idle_in_transaction_session_timeout", "most") + `,
		` + shorter("tcp_user_timeout", "most") + `,
		` + shorter("lock_timeout", "'3s'") + `;
	PERFORM @.holdfast_guard_defer();
END
$body$;

-- Arming, as Postgres.Arm does it: the intent is committed first, so that nobody
-- begins with an older token any more; then the mark rises, which waits for the
-- commits that are under way.
CREATE OR REPLACE FUNCTION @.holdfast_guard_announce(offered text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	its_lock text := @.holdfast_guard_name(substring(offered FROM '^[^.]*\.[^.]*\.[^.]*\.(.*)$'));
	judged record := @.holdfast_guard_judge(its_lock, offered, true);
BEGIN
	IF judged.seen IS NULL THEN
		INSERT INTO @.holdfast_gate_intent AS i (lock, domain, slot, number, token) VALUES (its_lock, judged.its_domain, judged.its_slot, judged.its_number, offered)
		ON CONFLICT (lock, domain, slot) DO UPDATE SET number = excluded.number, token = excluded.token WHERE i.number < excluded.number;
	END IF;
	RETURN judged.seen IS NULL;
END
$body$;
CREATE OR REPLACE FUNCTION @.holdfast_guard_raise(offered text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	its_lock text := @.holdfast_guard_name(substring(offered FROM '^[^.]*\.[^.]*\.[^.]*\.(.*)$'));
	judged record := @.holdfast_guard_judge(its_lock, offered, true);
	superseded text := (SELECT m.token FROM @.holdfast_gate_mark AS m
		WHERE m.lock = its_lock AND m.domain = judged.its_domain AND m.slot = judged.its_slot AND m.number < judged.its_number);
BEGIN
	PERFORM ` + shorter("lock_timeout", "'3s'") + `, ` + durably + `;
	INSERT INTO @.holdfast_gate (lock, active) VALUES (its_lock, '') ON CONFLICT DO NOTHING;
	UPDATE @.holdfast_gate AS g SET active = judged.its_domain WHERE g.lock = its_lock AND g.active = '';
	PERFORM FROM @.holdfast_gate AS g WHERE g.lock = its_lock FOR SHARE;
	LOOP
		PERFORM FROM @.holdfast_gate_mark AS m WHERE m.lock = its_lock AND m.domain = judged.its_domain AND m.slot = judged.its_slot FOR NO KEY UPDATE;
		judged := @.holdfast_guard_judge(its_lock, offered, true);
		EXIT WHEN judged.seen IS NOT NULL;
		INSERT INTO @.holdfast_gate_mark AS m (lock, domain, slot, number, token, raised_at, raised_by)
		VALUES (its_lock, judged.its_domain, judged.its_slot, judged.its_number, offered, clock_timestamp(), ` + sessionName + `)
		ON CONFLICT (lock, domain, slot) DO UPDATE SET number = excluded.number, token = excluded.token, raised_at = excluded.raised_at, raised_by = excluded.raised_by
		WHERE m.number < excluded.number;
	END LOOP;
	BEGIN
		PERFORM ` + endStalled("superseded") + `;
	EXCEPTION WHEN insufficient_privilege THEN
		NULL; -- the mark is raised regardless
	END;
EXCEPTION WHEN lock_not_available THEN
	RAISE EXCEPTION 'holdfast: token % is not armed: a transaction with an older one is being committed, and does not end: %', judged.its_number,
		(SELECT string_agg(DISTINCT coalesce('session ' || l.pid, format('the prepared transaction "%s" (COMMIT PREPARED or ROLLBACK PREPARED ends it)', p.gid)), ', or ')
		FROM pg_locks AS l LEFT JOIN (pg_locks AS x JOIN pg_prepared_xacts AS p ON p.transaction = x.transactionid)
			ON l.pid IS NULL AND x.pid IS NULL AND x.virtualtransaction = l.virtualtransaction
		WHERE l.relation = '@.holdfast_gate_mark'::regclass AND l.mode IN ('RowShareLock', 'RowExclusiveLock') AND l.pid IS DISTINCT FROM pg_backend_pid())
	USING ERRCODE = 'lock_not_available', HINT = 'Arm again with the same token.';
END
$body$;
CREATE OR REPLACE PROCEDURE @.holdfast_arm(token text) LANGUAGE plpgsql AS $body$
DECLARE
	its_lock text := (@.holdfast_guard_parse(token)).lock;
BEGIN
	IF (@.holdfast_guard_judge(its_lock, token, true)).seen IS NULL THEN
		COMMIT;
		SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
		PERFORM @.holdfast_guard_announce(token);
		COMMIT;
		SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
		PERFORM @.holdfast_guard_raise(token);
	ELSIF ` + hasSyncStandby + ` THEN
		-- An earlier call may have given up waiting for the standbys. The row lock writes WAL, so this one waits.
		PERFORM ` + durably + ` FROM @.holdfast_gate AS g WHERE g.lock = its_lock FOR KEY SHARE;
	END IF;
END
$body$;

-- A table, its partitions, and the tables that inherit from it.
CREATE OR REPLACE FUNCTION @.holdfast_guard_family(root regclass) RETURNS TABLE (member regclass, cloned boolean) LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $body$
	WITH RECURSIVE family AS (
		SELECT root::oid AS id, 0 AS depth
		UNION ALL SELECT i.inhrelid, f.depth + 1 FROM pg_inherits AS i JOIN family AS f ON i.inhparent = f.id
	)
	SELECT c.oid::regclass, bool_or(c.relispartition AND f.depth > 0) FROM family AS f JOIN pg_class AS c ON c.oid = f.id
	WHERE c.relkind IN ('r', 'p') GROUP BY c.oid ORDER BY min(f.depth), c.oid
$body$;
-- The triggers fire ALWAYS: also where session_replication_role is replica.
-- Partitions get the one for rows from their parent, also those made later.
CREATE OR REPLACE FUNCTION @.holdfast_guard_triggers(root regclass, calls text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	t record;
BEGIN
	IF (SELECT c.relkind NOT IN ('r', 'p') FROM pg_class AS c WHERE c.oid = root) THEN
		RAISE EXCEPTION 'holdfast: % is not a table: guard the tables behind it', root USING ERRCODE = 'wrong_object_type';
	END IF;
	FOR t IN SELECT * FROM @.holdfast_guard_family(root) LOOP
		IF NOT t.cloned THEN
			EXECUTE format('CREATE TRIGGER holdfast_guard BEFORE INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW EXECUTE FUNCTION %s', t.member, calls);
		END IF;
		EXECUTE format('CREATE TRIGGER holdfast_guard_all BEFORE TRUNCATE ON %s FOR EACH STATEMENT EXECUTE FUNCTION %s', t.member, calls);
		EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER holdfast_guard, ENABLE ALWAYS TRIGGER holdfast_guard_all', t.member);
	END LOOP;
END
$body$;
CREATE OR REPLACE FUNCTION @.holdfast_guard_install(root regclass, its_lock text, its_slots bigint DEFAULT 1, may_share boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
	INSERT INTO @.holdfast_gate (lock, active) VALUES (its_lock, '') ON CONFLICT DO NOTHING;
	INSERT INTO @.holdfast_guard_lock (lock, slots, shared) VALUES (its_lock, its_slots, may_share)
	ON CONFLICT (lock) DO UPDATE SET slots = excluded.slots, shared = excluded.shared;
	PERFORM @.holdfast_guard_replace(root, its_lock);
	PERFORM @.holdfast_guard_triggers(root, format('@.holdfast_guard(%L)', its_lock));
END
$body$;
-- Removes a table's guard before another is installed, with a warning if its lock differs.
CREATE OR REPLACE FUNCTION @.holdfast_guard_replace(root regclass, next_lock text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	previous text := (SELECT CASE WHEN t.tgnargs = 0 THEN @.holdfast_guard_pattern(p.prosrc) ELSE convert_from(btrim(t.tgargs, decode('00', 'hex')), getdatabaseencoding()) END
		FROM pg_trigger AS t JOIN pg_proc AS p ON p.oid = t.tgfoid WHERE t.tgrelid = root AND t.tgname = 'holdfast_guard');
BEGIN
	IF previous <> next_lock THEN
		RAISE WARNING 'holdfast: this replaces the guard of table % by lock "%": a table has one guard; for several locks use a lock template', root, replace(previous, '%s', '{...}') USING ERRCODE = '01HF1';
	END IF;
	PERFORM @.holdfast_guard_remove(root);
END
$body$;
CREATE OR REPLACE FUNCTION @.holdfast_guard_remove(root regclass) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
	t record;
	-- Found by its trigger: after a restore the OID in its name is not the table's.
	generated regprocedure := (SELECT p.oid FROM pg_trigger AS g JOIN pg_proc AS p ON p.oid = g.tgfoid
		WHERE g.tgrelid = root AND g.tgname = 'holdfast_guard' AND starts_with(p.proname, 'holdfast_row_'));
BEGIN
	FOR t IN SELECT * FROM @.holdfast_guard_family(root) LOOP
		EXECUTE format('DROP TRIGGER IF EXISTS holdfast_guard ON %s', t.member);
		EXECUTE format('DROP TRIGGER IF EXISTS holdfast_guard_all ON %s', t.member);
	END LOOP;
	IF generated IS NOT NULL AND NOT EXISTS (SELECT FROM pg_trigger AS g WHERE g.tgfoid = generated) THEN
		EXECUTE format('DROP FUNCTION %s', generated);
	END IF;
END
$body$;
`
