-- Kills the connections that have joined a token below n, or have an open transaction with one.
-- blocker is one that has not ended. @holdfast_obstacle says why, and is an outcome of holdfast_kill, or relay.
CREATE PROCEDURE holdfast_evict(guarded varbinary(512), d varbinary(64), n decimal(19), INOUT blocker bigint unsigned) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE id, seen, relay bigint unsigned;
  DECLARE token_key, held varchar(64) CHARACTER SET ascii;
  DECLARE settled, latest varbinary(36);
  DECLARE outcome varbinary(8);
  DECLARE retries, is_open, is_recorded int DEFAULT 0;
  DECLARE older CURSOR FOR SELECT conn, MAX(name) FROM (
      SELECT IS_USED_LOCK(CONCAT(token_key, seat)) AS conn, CONCAT(token_key, seat) AS name FROM holdfast_gate_seat
      UNION ALL SELECT conn, NULL FROM holdfast_gate_writer WHERE lock_name = guarded AND domain = d AND number < n
      UNION ALL SELECT conn, NULL FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started
    ) AS candidates WHERE conn <> CONNECTION_ID() GROUP BY conn;
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  CALL holdfast_identify();
  SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
  SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 AND number < n;
  SET token_key = {{key d seen}};
  -- Only while it lives does such a relay keep the mark from rising past its connections.
  CALL holdfast_find_relay(guarded, d, n, relay);
  SET blocker = relay, @holdfast_obstacle = IF(relay, 'relay', 'ending'), @holdfast_denied = FALSE;
  OPEN older;
  COMMIT;
  LOOP  -- A transaction is open if its row is not committed.
    IF outcome IN ('denied', 'spared') AND retries < 100 THEN  -- a routine of another user, or a statement, may be short
      SET retries = retries + 1;
      DO SLEEP(0.001);
    ELSE
      IF outcome <> 'gone' AND @holdfast_obstacle = 'ending' THEN
        SET blocker = id, @holdfast_obstacle = outcome, @holdfast_denied = outcome = 'denied';
      END IF;
      FETCH older INTO id, held;
    END IF;
    SET outcome = NULL;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO settled FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id;
    SELECT COUNT(*) INTO is_recorded FROM holdfast_gate_connection
      WHERE lock_name = guarded AND started = @holdfast_started AND conn = id AND (domain <> d OR number < n);
    CALL holdfast_find_relay(guarded, d, n, relay);
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO latest FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id AND domain = d AND number < n;
    SET is_open = (latest <> IFNULL(settled, '')) IS TRUE;
    IF NOT id <=> relay AND (is_open OR is_recorded OR IF(held IS NULL, FALSE, IS_USED_LOCK(held) = id)) THEN
      IF NOT is_open AND IS_USED_LOCK(CONCAT('holdfast block ', id)) THEN BEGIN
        -- The block has outlived its transaction, and may have committed others. See holdfast_outcome.
        DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;  -- a backup may be waiting for this very connection
        INSERT IGNORE INTO holdfast_gate_step VALUES (token_key, UTC_TIMESTAMP());
        COMMIT;
      END; END IF;
      CALL holdfast_kill(id, outcome);
      -- The named locks and the open transaction last as long as the rollback.
      IF outcome = 'gone' AND (is_open OR held IS NOT NULL) THEN SET outcome = 'ending'; END IF;
    END IF;
    COMMIT;
  END LOOP;
END//
