-- Kills the connections that have an open transaction with a token below n.
CREATE PROCEDURE holdfast_evict(guarded varbinary(512), d varbinary(64), n decimal(19), INOUT blocker bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE id bigint unsigned;
  DECLARE settled, latest varbinary(36);
  DECLARE denied, retries int DEFAULT 0;
  DECLARE older CURSOR FOR SELECT conn FROM holdfast_gate_writer WHERE lock_name = guarded AND domain = d AND number < n;
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;  -- the connection is gone
  DECLARE CONTINUE HANDLER FOR 1095 SET denied = TRUE;  -- it belongs to another user, or is running a trigger of one
  SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
  OPEN older;
  COMMIT;
  LOOP  -- A transaction is open if its row is not committed.
    IF denied AND retries < 100 THEN DO SLEEP(0.001); ELSE FETCH older INTO id; END IF;
    SET retries = retries + denied, denied = FALSE;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO settled FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id;
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION;
    SELECT MAX(step) INTO latest FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = id AND domain = d AND number < n;
    IF latest <> IFNULL(settled, '') THEN SET blocker = id; KILL CONNECTION id; END IF;
    COMMIT;
  END LOOP;
END//

-- Raises the mark. It announces the token, so that no older transaction can begin, waits one second
-- for those that are open, and then kills their connections.
CREATE PROCEDURE holdfast_arm(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
BEGIN
  DECLARE n, seen decimal(19);
  DECLARE d varbinary(64);
  DECLARE blocker bigint unsigned;
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  DECLARE installed text CHARACTER SET utf8mb4;
  DECLARE inherited bool;
  DECLARE saved bigint DEFAULT @@innodb_lock_wait_timeout;
  DECLARE deadline datetime(6);
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: arm before the transaction';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;  -- fails inside a transaction, and leaves it open
  END;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    START TRANSACTION;
    SELECT GROUP_CONCAT(routine_name), MAX(routine_name = 'holdfast_commit' AND routine_comment = '') INTO installed, inherited
      FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()
        AND routine_name IN ('holdfast_arm', 'holdfast_carry', 'holdfast_commit', 'holdfast_evict', 'holdfast_seal');
    -- Programs that installed holdfast_commit themselves need no other procedure, and never had these checks.
    IF inherited IS NOT TRUE THEN
      SET why = CONCAT('ZHF30: procedure ', CASE 0
        WHEN LOCATE('holdfast_carry', installed) THEN 'holdfast_carry'
        WHEN LOCATE('holdfast_evict', installed) THEN 'holdfast_evict'
        WHEN LOCATE('holdfast_seal', installed) THEN 'holdfast_seal'
      END, ' is missing or not granted: run holdfast gate sql install, and GRANT EXECUTE');
      IF why IS NOT NULL THEN SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why; END IF;
      CALL holdfast_check(TRUE);
    END IF;
    COMMIT;
  END;
  SET deadline = UTC_TIMESTAMP(6) + INTERVAL 3 SECOND;
  SET innodb_lock_wait_timeout = 1;
  attempts: LOOP BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; SET innodb_lock_wait_timeout = saved; RESIGNAL; END;
    BEGIN
      DECLARE EXIT HANDLER FOR 1205, 1213 ROLLBACK;
      SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
      CALL holdfast_judge(guarded, offered, FALSE, n, d);
      SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;
      IF seen < n THEN
        INSERT INTO holdfast_gate_intent VALUES (guarded, d, 0, n, offered)
          ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), number = GREATEST(number, n);
        COMMIT AND CHAIN;
{{raise}}
        DELETE w FROM holdfast_gate_writer w FORCE INDEX (PRIMARY) WHERE lock_name = guarded;
      END IF;
      COMMIT;
      LEAVE attempts;
    END;
    BEGIN
      DECLARE EXIT HANDLER FOR 1370 BEGIN END;  -- a user who may not call it can only wait
      IF seen < n THEN CALL holdfast_evict(guarded, d, n, blocker); END IF;
    END;
    IF UTC_TIMESTAMP(6) > deadline THEN
      SET why = CONCAT('55P03: an older transaction has not ended: connection ', IFNULL(CONCAT(blocker, ' (ending it needs the same user or CONNECTION_ADMIN)'), 'unknown'));
      SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = why;
    END IF;
  END; END LOOP;
  SET innodb_lock_wait_timeout = saved;
END//

-- Raises the mark inside the open transaction, for tests that roll everything back. It ends no
-- older transaction. holdfast_arm does not call it, because its callers may lack that grant.
CREATE PROCEDURE holdfast_raise(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
BEGIN
  DECLARE n decimal(19);
  DECLARE d varbinary(64);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
{{raise}}
END//
