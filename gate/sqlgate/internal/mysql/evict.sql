-- Kills the connections that have joined a token below n, or have an open transaction with one.
-- blocker is the last of them, and @holdfast_denied says whether the server refused to kill it.
CREATE PROCEDURE holdfast_evict(guarded varbinary(512), d varbinary(64), n decimal(19), INOUT blocker bigint unsigned) SQL SECURITY INVOKER
COMMENT 'holdfast revision 2'
BEGIN
  DECLARE id, seen bigint unsigned;
  DECLARE token_key, held varchar(64) CHARACTER SET ascii;
  DECLARE settled, latest varbinary(36);
  DECLARE denied, retries, is_open int DEFAULT 0;
  DECLARE older CURSOR FOR SELECT conn, MAX(name) FROM (
      SELECT IS_USED_LOCK(CONCAT(token_key, seat)) AS conn, CONCAT(token_key, seat) AS name FROM holdfast_gate_seat
      UNION ALL SELECT conn, NULL FROM holdfast_gate_writer WHERE lock_name = guarded AND domain = d AND number < n
    ) AS candidates WHERE conn <> CONNECTION_ID() GROUP BY conn;
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;  -- the connection is gone
  DECLARE CONTINUE HANDLER FOR 1095 SET denied = TRUE;  -- it belongs to another user, or is running a routine of one
  SET blocker = NULL, @holdfast_denied = FALSE;
  SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
  SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 AND number < n;
  SET token_key = {{key d seen}};
  OPEN older;
  COMMIT;
  LOOP  -- A transaction is open if its row is not committed.
    IF denied AND retries < 100 THEN
      DO SLEEP(0.001);
    ELSE
      IF denied THEN SET blocker = id, @holdfast_denied = TRUE; END IF;
      FETCH older INTO id, held;
    END IF;
    SET retries = retries + denied, denied = FALSE;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO settled FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id;
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO latest FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id AND domain = d AND number < n;
    SET is_open = (latest <> IFNULL(settled, '')) IS TRUE;
    IF is_open OR IF(held IS NULL, FALSE, IS_USED_LOCK(held) = id) THEN
      IF NOT is_open AND IS_USED_LOCK(CONCAT('holdfast block ', id)) THEN BEGIN
        -- The block has outlived its transaction, and may have committed others. See holdfast_outcome.
        DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;  -- a backup may be waiting for this very connection
        INSERT IGNORE INTO holdfast_gate_step VALUES (token_key, UTC_TIMESTAMP());
        COMMIT;
      END; END IF;
      IF NOT @holdfast_denied THEN SET blocker = id; END IF;
      KILL CONNECTION id;
    END IF;
    COMMIT;
  END LOOP;
END//
