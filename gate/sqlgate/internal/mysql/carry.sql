-- Fences the open transaction with an armed token. Call it first, with autocommit off.
CREATE PROCEDURE holdfast_carry(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 2'
BEGIN
  DECLARE n, visible, announced decimal(19);
  DECLARE d varbinary(64) DEFAULT LEFT(SUBSTRING_INDEX(offered, '@', -1), 32);
  DECLARE needs_read bool DEFAULT TRUE;
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  BEGIN  -- MySQL has no @@in_transaction, but a savepoint survives only in a transaction.
    DECLARE EXIT HANDLER FOR 1305 SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: holdfast_carry needs a transaction';
    SAVEPOINT holdfast_probe;
    RELEASE SAVEPOINT holdfast_probe;
  END;
  BEGIN  -- A refusal releases the locks, and stops a caller that ignores it.
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; START TRANSACTION READ ONLY; RESIGNAL; END;
    BEGIN  -- 1305 also means a missing procedure, so keep the scope of this handler small.
      DECLARE EXIT HANDLER FOR 1305 SET @holdfast_writer = UUID(), @holdfast_began = UTC_TIMESTAMP(6), @holdfast_carried = x'00';
      RELEASE SAVEPOINT holdfast_carried;  -- fails for the first token of the transaction
      SELECT (raised_at < @holdfast_began) IS NOT TRUE, number INTO needs_read, visible FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)
        WHERE lock_name = guarded AND domain = d AND slot = 0 LOCK IN SHARE MODE;
    END;
    -- If the transaction has a snapshot, that must contain the mark. If it has none, it must not get one here,
    -- or the job would miss what others commit before its own first read. A rollback to a savepoint from before
    -- the first use of InnoDB discards the snapshot. That cannot work for a later token, which compares times.
    IF needs_read THEN
      SAVEPOINT holdfast_probe;
      SELECT MAX(m.number), MAX(i.number) INTO visible, announced FROM holdfast_gate_mark m LEFT JOIN holdfast_gate_intent i USING (lock_name, domain, slot)
        WHERE m.lock_name = guarded AND m.domain = d AND m.slot = 0;
      ROLLBACK TO SAVEPOINT holdfast_probe;
      RELEASE SAVEPOINT holdfast_probe;
    END IF;
    CALL holdfast_check(FALSE);
    CALL holdfast_judge(guarded, offered, TRUE, n, d);
    INSERT INTO holdfast_gate_writer VALUES (guarded, CONNECTION_ID(), @holdfast_writer, d, n)
      ON DUPLICATE KEY UPDATE step = @holdfast_writer, domain = d, number = n;
    IF announced > n THEN
      SET why = CONCAT('ZHF15: stale token ', n, ': the gate has seen ', announced);
      SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = why;
    ELSEIF NOT visible <=> n THEN SIGNAL SQLSTATE 'ZHF19' SET MESSAGE_TEXT = 'ZHF19: the transaction read data before the token was armed';
    END IF;
    SET @holdfast_carried = CONCAT(@holdfast_carried, guarded, x'00');
    SAVEPOINT holdfast_carried;
  END;
END//

-- Call this last. A deadlock, an implicit commit or a reconnect releases the share locks, but later
-- statements still run. Each of them also removes the savepoint.
CREATE PROCEDURE holdfast_seal() SQL SECURITY INVOKER
BEGIN
  DECLARE EXIT HANDLER FOR 1305 BEGIN
    ROLLBACK;
    SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the transaction that carried the token has ended';
  END;
  SET @holdfast_writer = NULL;
  RELEASE SAVEPOINT holdfast_carried;
END//

-- Only for programs that were written for the MariaDB gate. The comment tells holdfast_arm that
-- this script created the procedure.
CREATE PROCEDURE IF NOT EXISTS holdfast_commit(guarded blob, offered blob) SQL SECURITY INVOKER
COMMENT 'Use holdfast_carry and holdfast_seal instead'
BEGIN
  DECLARE n decimal(19);
  DECLARE d blob;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  CALL holdfast_judge(guarded, offered, TRUE, n, d);
  COMMIT;
END//
