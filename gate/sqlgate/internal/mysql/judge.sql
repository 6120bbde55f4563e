-- Judges a token in the order of fence.Judge, and returns its number and domain. The share locks
-- keep the mark from rising until the transaction ends. All safety rests on them.
CREATE PROCEDURE holdfast_judge(guarded blob, offered blob, writing bool, OUT n decimal(19), OUT d blob) SQL SECURITY INVOKER
BEGIN
  DECLARE serves, mark, kind, rest, name blob;
  -- Drivers take a percent sign for a parameter, so the patterns have an exclamation mark in its place.
  DECLARE encoded blob DEFAULT REPLACE(offered, CHAR(37), '!');
  DECLARE chars text CHARACTER SET latin1 COLLATE latin1_bin DEFAULT encoded;  -- REGEXP refuses a blob on MySQL
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  DECLARE seen decimal(19) DEFAULT 0;
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  DECLARE EXIT HANDLER FOR 1300, 1977 SIGNAL SQLSTATE 'ZHF11' SET MESSAGE_TEXT = 'ZHF11: malformed token';
  IF LOCATE('!', offered) = 0 AND chars REGEXP '^[1-9][0-9]{0,18}@[0-9a-f]{32}[.][0-9a-f]{16}[.][xsr](0|[1-9][0-9]{0,9})e{0,1}[.].'
      AND chars NOT REGEXP '@0{32}|@.*[^-A-Za-z0-9_.~/!]|!.{0,1}([^0-9A-F]|$)|!([01].|2[DEF]|3[0-9]|[46][^0]|5[0-9AF]|7[0-9AEF]|C2![89])' THEN
    SET n = SUBSTRING_INDEX(offered, '@', 1), d = LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), name = '',
      kind = SUBSTRING_INDEX(SUBSTRING_INDEX(offered, '.', 3), '.', -1), rest = SUBSTRING(encoded, LENGTH(SUBSTRING_INDEX(offered, '.', 3)) + 2);
    WHILE LOCATE('!', rest) DO
      SET name = CONCAT(name, SUBSTRING_INDEX(rest, '!', 1), UNHEX(SUBSTRING(rest, LOCATE('!', rest) + 1, 2))), rest = SUBSTRING(rest, LOCATE('!', rest) + 3);
    END WHILE;
    SET name = CONVERT(CONCAT(name, rest) USING utf8mb4);
  END IF;
  IF name IS NULL OR LENGTH(name) > 512 OR n > 9223372036854775807 OR REPLACE(SUBSTRING(kind, 2), 'e', '') > 4294967295 THEN
    SIGNAL SQLSTATE 'ZHF11' SET MESSAGE_TEXT = 'ZHF11: malformed token';
  END IF;
  SELECT active INTO serves FROM holdfast_gate WHERE lock_name = guarded LOCK IN SHARE MODE;
  SELECT number, token INTO seen, mark FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 LOCK IN SHARE MODE;
  IF serves NOT IN ('', d) THEN SIGNAL SQLSTATE 'ZHF12' SET MESSAGE_TEXT = 'ZHF12: the token is of another fence domain: use the lock service of the gate, or run holdfast gate move';
  ELSEIF NOT name <=> guarded THEN SIGNAL SQLSTATE 'ZHF13' SET MESSAGE_TEXT = 'ZHF13: the token is for another lock';
  ELSEIF serves IS NULL AND seen > 0 THEN SIGNAL SQLSTATE 'ZHF20' SET MESSAGE_TEXT = 'ZHF20: the record of the gate is damaged';
  ELSEIF SUBSTRING(kind, 2, 1) <> '0' THEN SIGNAL SQLSTATE 'ZHF14' SET MESSAGE_TEXT = 'ZHF14: the token is for another slot: use a lock with one permit';
  ELSEIF n < seen AND writing THEN
    SET why = CONCAT('ZHF01: stale token ', n, ': the gate has seen ', seen);
    SIGNAL SQLSTATE 'ZHF01' SET MESSAGE_TEXT = why;
  ELSEIF n < seen THEN
    SET why = CONCAT('ZHF15: stale token ', n, ': the gate has seen ', seen);
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = why;
  ELSEIF n = seen AND SUBSTRING_INDEX(offered, '.', 2) <> SUBSTRING_INDEX(mark, '.', 2) THEN SIGNAL SQLSTATE 'ZHF16' SET MESSAGE_TEXT = 'ZHF16: forked domain';
  ELSEIF LEFT(kind, 1) = 's' THEN SIGNAL SQLSTATE 'ZHF17' SET MESSAGE_TEXT = 'ZHF17: the token is shared: acquire the lock exclusively';
  ELSEIF LEFT(kind, 1) = 'r' AND writing THEN SIGNAL SQLSTATE 'ZHF18' SET MESSAGE_TEXT = 'ZHF18: a revocation token cannot write';
  ELSEIF n > seen AND RIGHT(kind, 1) = 'e' THEN SIGNAL SQLSTATE 'ZHF21' SET MESSAGE_TEXT = 'ZHF21: an expired token cannot raise the mark';
  ELSEIF n > seen AND writing THEN SIGNAL SQLSTATE 'ZHF19' SET MESSAGE_TEXT = 'ZHF19: the token is not armed';
  END IF;
END//
