-- Makes d the active domain and offered its mark, if the record is still the one that the caller
-- judged. Marks only rise, so their sum shows every change.
CREATE PROCEDURE holdfast_move(guarded varbinary(512), former varbinary(64), total decimal(65), d varbinary(64), n decimal(19), offered blob)
SQL SECURITY INVOKER
BEGIN
  DECLARE serves varbinary(64);
  DECLARE marks decimal(65);
  DECLARE saved bigint DEFAULT @@innodb_lock_wait_timeout;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; SET innodb_lock_wait_timeout = saved; RESIGNAL; END;
  SET innodb_lock_wait_timeout = 1;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  SELECT active INTO serves FROM holdfast_gate WHERE lock_name = guarded FOR UPDATE;
  SELECT IFNULL(SUM(number), 0) INTO marks FROM holdfast_gate_mark WHERE lock_name = guarded;
  IF NOT serves <=> former OR marks <> total THEN
    SIGNAL SQLSTATE 'ZHF03' SET MESSAGE_TEXT = 'ZHF03: the record of the gate has changed';
  END IF;
  INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
  UPDATE holdfast_gate SET active = d WHERE lock_name = guarded;
  COMMIT;
  SET innodb_lock_wait_timeout = saved;
END//
