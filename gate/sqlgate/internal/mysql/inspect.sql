-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE PROCEDURE holdfast_inspect(revision int) SQL SECURITY INVOKER
COMMENT 'holdfast revision 5'
BEGIN
  DECLARE is_relayed bool DEFAULT FALSE;
  IF EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()
      AND IF(LOCATE('holdfast revision ', routine_comment) = 1, SUBSTRING(routine_comment, 19), '0') > revision)
    AND (SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = DATABASE() AND LOCATE('holdfast_gate', table_name) = 1) >= 7 THEN
    -- holdfast run installs the gate before its command, which may be a migration with an older script. The relay
    -- works with revision 4, and the next run upgrades the gate again.
    BEGIN
      DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN END;  -- an installer needs no right to do this
      CALL holdfast_identify();
      SELECT COUNT(relayed) > 0 INTO is_relayed FROM holdfast_gate_connection WHERE started = @holdfast_started AND conn = CONNECTION_ID();
    END;
    IF revision < 4 OR NOT is_relayed THEN
      SIGNAL SQLSTATE 'ZHF33' SET MESSAGE_TEXT = 'ZHF33: a newer release has installed the gate: skip this script';
    END IF;
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND LOCATE('holdfast_gate', table_name) = 1 AND engine <> 'InnoDB') THEN
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = 'ZHF30: a table of the gate cannot lock rows: convert all holdfast_gate tables to InnoDB';
  END IF;
END//
