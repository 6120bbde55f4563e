-- Makes d the active domain and offered its mark, if the record is still the one that the caller
-- judged. Marks only rise, so their sum shows every change.
CREATE PROCEDURE holdfast_move(guarded varbinary(512), former varbinary(64), total decimal(65), d varbinary(64), n decimal(19), offered blob)
SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE serves varbinary(64);
  DECLARE marks, seen, joined decimal(65);
  DECLARE deadline datetime(6) DEFAULT UTC_TIMESTAMP(6) + INTERVAL 1 SECOND;
  DECLARE saved bigint DEFAULT @@innodb_lock_wait_timeout;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; SET innodb_lock_wait_timeout = saved; RESIGNAL; END;
  SET innodb_lock_wait_timeout = 1;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  SELECT active INTO serves FROM holdfast_gate WHERE lock_name = guarded FOR UPDATE;
  SELECT IFNULL(SUM(number), 0) INTO marks FROM holdfast_gate_mark WHERE lock_name = guarded;
  IF NOT serves <=> former OR marks <> total THEN
    SIGNAL SQLSTATE 'ZHF03' SET MESSAGE_TEXT = 'ZHF03: the record of the gate has changed';
  END IF;
  SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = former AND slot = 0;
  draining: LOOP  -- After a timeout, the caller runs holdfast_evict.
    SELECT MAX(IS_USED_LOCK(CONCAT({{key former seen}}, seat))) INTO joined FROM holdfast_gate_seat;
    IF joined IS NULL THEN CALL holdfast_sweep(guarded, d, n, joined); END IF;
    IF joined IS NULL THEN LEAVE draining; END IF;
    IF UTC_TIMESTAMP(6) > deadline THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: a connection has joined an older token'; END IF;
    DO SLEEP(0.005);
  END LOOP;
  {{store}};
  UPDATE holdfast_gate SET active = d WHERE lock_name = guarded;
  COMMIT;
  SET innodb_lock_wait_timeout = saved;
END//
