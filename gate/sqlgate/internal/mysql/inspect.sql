-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE PROCEDURE holdfast_inspect(revision int) SQL SECURITY INVOKER
COMMENT 'holdfast revision 5'
BEGIN
  IF EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE()
      AND IF(LOCATE('holdfast revision ', routine_comment) = 1, SUBSTRING(routine_comment, 19), '0') > revision)
    AND (SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = DATABASE() AND LOCATE('holdfast_gate', table_name) = 1) >= 7 THEN
    SIGNAL SQLSTATE 'ZHF33' SET MESSAGE_TEXT = 'ZHF33: a newer release has installed the gate: skip this script';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND LOCATE('holdfast_gate', table_name) = 1 AND engine <> 'InnoDB') THEN
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = 'ZHF30: a table of the gate cannot lock rows: convert all holdfast_gate tables to InnoDB';
  END IF;
END//
