-- The procedures that the MariaDB page of release 377cdad told users to install.
DELIMITER //
CREATE OR REPLACE PROCEDURE holdfast_judge(guarded blob, offered blob, writing bool, OUT n decimal(19), OUT d blob) SQL SECURITY INVOKER
BEGIN
  DECLARE serves, mark, kind, rest, name blob;
  DECLARE seen decimal(19) DEFAULT 0;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  DECLARE EXIT HANDLER FOR 1300, 1977 SIGNAL SQLSTATE 'ZHF11' SET MESSAGE_TEXT = 'malformed token';
  IF offered REGEXP '^[1-9][0-9]{0,18}@(?!0{32})[0-9a-f]{32}[.][0-9a-f]{16}[.][xsr](0|[1-9][0-9]{0,9})e?[.].'
      AND offered NOT REGEXP '@.*[^-A-Za-z0-9_.~/%]|%(?![0-9A-F]{2})|%([01].|2[DEF]|3[0-9]|[46][^0]|5[0-9AF]|7[0-9AEF]|C2%[89])' THEN
    SET n = SUBSTRING_INDEX(offered, '@', 1), d = LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), name = '',
      kind = SUBSTRING_INDEX(SUBSTRING_INDEX(offered, '.', 3), '.', -1), rest = SUBSTRING(offered, LENGTH(SUBSTRING_INDEX(offered, '.', 3)) + 2);
    WHILE LOCATE('%', rest) DO
      SET name = CONCAT(name, SUBSTRING_INDEX(rest, '%', 1), UNHEX(SUBSTRING(rest, LOCATE('%', rest) + 1, 2))), rest = SUBSTRING(rest, LOCATE('%', rest) + 3);
    END WHILE;
    SET name = CONVERT(CONCAT(name, rest) USING utf8mb4);
  END IF;
  IF name IS NULL OR LENGTH(name) > 512 OR n > 9223372036854775807 OR REGEXP_SUBSTR(kind, '[0-9]+') > 4294967295 THEN
    SIGNAL SQLSTATE 'ZHF11' SET MESSAGE_TEXT = 'malformed token';
  END IF;
  SELECT active INTO serves FROM holdfast_gate WHERE lock_name = guarded LOCK IN SHARE MODE;
  SELECT number, token INTO seen, mark FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 LOCK IN SHARE MODE;
  IF serves IS NULL THEN SIGNAL SQLSTATE 'ZHF20' SET MESSAGE_TEXT = 'no gate for this lock: run holdfast gate init';
  ELSEIF serves NOT IN ('', d) THEN SIGNAL SQLSTATE 'ZHF12' SET MESSAGE_TEXT = 'the token is of another fence domain';
  ELSEIF name <> guarded THEN SIGNAL SQLSTATE 'ZHF13' SET MESSAGE_TEXT = 'the token is for another lock';
  ELSEIF kind NOT LIKE '_0%' THEN SIGNAL SQLSTATE 'ZHF14' SET MESSAGE_TEXT = 'the token is for another slot';
  ELSEIF n < seen AND writing THEN SIGNAL SQLSTATE 'ZHF01' SET MESSAGE_TEXT = 'stale token';
  ELSEIF n < seen THEN SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = 'stale token';
  ELSEIF n = seen AND SUBSTRING_INDEX(offered, '.', 2) <> SUBSTRING_INDEX(mark, '.', 2) THEN SIGNAL SQLSTATE 'ZHF16' SET MESSAGE_TEXT = 'forked domain';
  ELSEIF kind LIKE 's%' THEN SIGNAL SQLSTATE 'ZHF17' SET MESSAGE_TEXT = 'the token is shared';
  ELSEIF kind LIKE 'r%' AND writing THEN SIGNAL SQLSTATE 'ZHF18' SET MESSAGE_TEXT = 'a revocation token cannot write';
  ELSEIF n > seen AND kind LIKE '%e' THEN SIGNAL SQLSTATE 'ZHF21' SET MESSAGE_TEXT = 'an expired token cannot raise the mark';
  ELSEIF n > seen AND writing THEN SIGNAL SQLSTATE 'ZHF19' SET MESSAGE_TEXT = 'the token is not armed';
  END IF;
END//
CREATE OR REPLACE PROCEDURE holdfast_arm(guarded blob, offered blob) SQL SECURITY INVOKER
BEGIN
  DECLARE n decimal(19);
  DECLARE d blob;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  IF @@in_transaction THEN SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = 'arm before the transaction'; END IF;
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  INSERT INTO holdfast_gate_intent VALUES (guarded, d, 0, n, offered)
    ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), number = GREATEST(number, n);
  START TRANSACTION;
  UPDATE holdfast_gate SET active = IF(active = '', d, active) WHERE lock_name = guarded;
  INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), raised_at = IF(n > number, UTC_TIMESTAMP(6), raised_at),
      raised_by = IF(n > number, USER(), raised_by), number = GREATEST(number, n);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  COMMIT;
END//
CREATE OR REPLACE PROCEDURE holdfast_commit(guarded blob, offered blob) SQL SECURITY INVOKER
BEGIN
  DECLARE n decimal(19);
  DECLARE d blob;
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  CALL holdfast_judge(guarded, offered, TRUE, n, d);
  COMMIT;
END//
DELIMITER ;
