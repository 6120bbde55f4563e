-- Finds a connection whose statement a dead relay may have left without a record. It may be that of any other
-- client, so the caller only waits for it. Call it while the row of the gate is locked, and then commit.
-- dead_relay is the lowest ID that such a relay has recorded, or NULL. @holdfast_has_evidence says that it has left some.
CREATE PROCEDURE holdfast_find_suspect(guarded varbinary(512), d varbinary(64), n decimal(19), dead_relay bigint unsigned, OUT suspect bigint unsigned)
SQL SECURITY INVOKER
finding: BEGIN
  DECLARE application varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT TRIM(TRAILING '_holdfast' FROM DATABASE());
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE affected, holder, its_user varbinary(512);
  DECLARE noted, busy_id, began, newer_than bigint;
  DECLARE writers mediumblob DEFAULT '';
  DECLARE has_procedures, is_here, is_of_holder bool;
  -- The server does not say whether a statement writes, so all may. But one that is delivering rows, as a dump
  -- mostly is, has a client that lives or else fails. MariaDB shows Busy when it cannot look at a connection just now.
  DECLARE busy CURSOR FOR SELECT id, UNIX_TIMESTAMP() - time, db IS NULL OR db = application, user
    FROM information_schema.PROCESSLIST
    WHERE command IN ('Query', 'Execute', 'Bulk_execute', 'Busy') AND id <> CONNECTION_ID() AND user <> 'system user'
      AND IFNULL(state, '') NOT IN ('Sending to client', 'Writing to net');

  SELECT COUNT(*), MIN(IF(began_by IS NULL, lock_name, NULL)) INTO noted, affected
    FROM holdfast_suspect FORCE INDEX (PRIMARY) WHERE lock_name IN (guarded, '') FOR UPDATE;
  IF affected IS NOT NULL THEN
    SET newer_than = 0;
  ELSEIF dead_relay IS NOT NULL THEN
    SET affected = guarded, newer_than = dead_relay;
  ELSEIF noted = 0 THEN
    LEAVE finding;
  END IF;

  CALL holdfast_identify();
  -- IDs are used again after a restart.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND (started <> @holdfast_started OR began_by IS NULL AND newer_than = 0);
  SELECT COUNT(*) > 0 INTO has_procedures
    FROM information_schema.ROUTINES WHERE routine_schema = application AND routine_type = 'PROCEDURE' AND LEFT(routine_name, 9) <> 'holdfast_';
  SELECT MAX(SUBSTRING_INDEX(raised_by, '@', 1)) INTO holder FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;

  OPEN busy;
  BEGIN
    DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
    LOOP
      FETCH busy INTO busy_id, began, is_here, its_user;
      SET writers = CONCAT(writers, ',', busy_id);
      -- If the tables were dropped or restored, the mark may not name the holder. Most successors have its user.
      SET is_of_holder = its_user = holder OR newer_than = 0 AND its_user = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY);
      -- A procedure runs in its own database. Only evidence justifies waiting for statements in others.
      IF busy_id > newer_than AND (is_here OR is_of_holder AND (newer_than = 0 OR @holdfast_has_evidence)) THEN
        REPLACE INTO holdfast_suspect VALUES (affected, busy_id, @holdfast_started, UTC_TIMESTAMP(6), UNIX_TIMESTAMP(), 0);
      END IF;
      -- The process list counts whole seconds, so began can be one too high.
      UPDATE holdfast_suspect SET began_by = UNIX_TIMESTAMP(), later = later + 1
        WHERE lock_name IN (guarded, '') AND conn = busy_id AND began > began_by + 1;
      IF NOT is_here AND NOT has_procedures THEN
        SELECT COUNT(*) > 0 INTO has_procedures FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND conn = busy_id;
      END IF;
    END LOOP;
  END;

  -- A client that never pauses must not keep the successor waiting. But the next statement of a batch can
  -- still begin after its client has died, and so can many in a procedure, which looks the same from here.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND began_by IS NOT NULL
    AND (NOT FIND_IN_SET(conn, writers) OR later > IF(has_procedures, 10, 1));

  -- A relay that repairs the gate after its own command knows its connections, and has ended them.
  SET token_key = {{key d n}};
  IF IS_USED_LOCK(CONCAT(token_key, '/', IFNULL(IS_USED_LOCK({{key relay}}), 0))) THEN
    LEAVE finding;
  END IF;
  SELECT MIN(s.conn) INTO suspect FROM holdfast_suspect s WHERE s.lock_name IN (guarded, '')
    AND NOT EXISTS (SELECT 1 FROM holdfast_gate_mark m WHERE m.lock_name = guarded AND m.raised_at > s.noted_at);
END//
