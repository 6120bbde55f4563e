/*M!999999\- enable the sandbox mode */ 

/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;
/*!40103 SET @OLD_TIME_ZONE=@@TIME_ZONE */;
/*!40103 SET TIME_ZONE='+00:00' */;
/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;
/*!40014 SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0 */;
/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;
/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES, SQL_NOTES=0 */;
DROP TABLE IF EXISTS `account`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `account` (
  `id` int NOT NULL,
  `balance` int DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `account` WRITE;
/*!40000 ALTER TABLE `account` DISABLE KEYS */;
INSERT INTO `account` VALUES
(7,NULL);
/*!40000 ALTER TABLE `account` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate` (
  `lock_name` varbinary(512) NOT NULL,
  `active` varbinary(64) NOT NULL,
  PRIMARY KEY (`lock_name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate` WRITE;
/*!40000 ALTER TABLE `holdfast_gate` DISABLE KEYS */;
INSERT INTO `holdfast_gate` VALUES
('customer/7','01000000000000000000000000000000'),
('invoices','01000000000000000000000000000000');
/*!40000 ALTER TABLE `holdfast_gate` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_connection`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_connection` (
  `lock_name` varbinary(512) NOT NULL,
  `started` varbinary(32) NOT NULL,
  `conn` bigint unsigned NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `number` bigint unsigned NOT NULL,
  `relayed` bigint unsigned DEFAULT NULL,
  PRIMARY KEY (`lock_name`,`started`,`conn`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_connection` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_connection` DISABLE KEYS */;
/*!40000 ALTER TABLE `holdfast_gate_connection` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_intent`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_intent` (
  `lock_name` varbinary(512) NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `slot` int unsigned NOT NULL,
  `number` bigint unsigned NOT NULL,
  `token` varbinary(2048) NOT NULL,
  PRIMARY KEY (`lock_name`,`domain`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_intent` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_intent` DISABLE KEYS */;
/*!40000 ALTER TABLE `holdfast_gate_intent` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_mark`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_mark` (
  `lock_name` varbinary(512) NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `slot` int unsigned NOT NULL,
  `number` bigint unsigned NOT NULL,
  `token` varbinary(2048) NOT NULL,
  `raised_at` datetime(6) NOT NULL,
  `raised_by` varbinary(512) NOT NULL,
  PRIMARY KEY (`lock_name`,`domain`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_mark` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_mark` DISABLE KEYS */;
INSERT INTO `holdfast_gate_mark` VALUES
('customer/7','01000000000000000000000000000000',0,1152921504606846983,'1152921504606846983@01000000000000000000000000000000.0000000000000001.x0.customer/7','2027-01-10 02:22:31.922701','root@localhost'),
('invoices','01000000000000000000000000000000',0,1152921504606846983,'1152921504606846983@01000000000000000000000000000000.0000000000000001.x0.invoices','2027-01-10 02:22:31.846988','root@localhost');
/*!40000 ALTER TABLE `holdfast_gate_mark` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_seat`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_seat` (
  `seat` int unsigned NOT NULL,
  PRIMARY KEY (`seat`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_seat` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_seat` DISABLE KEYS */;
INSERT INTO `holdfast_gate_seat` VALUES
(0);
/*!40000 ALTER TABLE `holdfast_gate_seat` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_step`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_step` (
  `id` varbinary(64) NOT NULL,
  `begun_at` datetime NOT NULL,
  PRIMARY KEY (`id`),
  KEY `begun_at` (`begun_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_step` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_step` DISABLE KEYS */;
/*!40000 ALTER TABLE `holdfast_gate_step` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_writer`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_writer` (
  `lock_name` varbinary(512) NOT NULL,
  `conn` bigint unsigned NOT NULL,
  `step` varbinary(36) NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `number` bigint unsigned NOT NULL,
  PRIMARY KEY (`lock_name`,`conn`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_writer` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_writer` DISABLE KEYS */;
INSERT INTO `holdfast_gate_writer` VALUES
('customer/7',10,'b09a3b24-0c9c-11f2-a025-02fc00000001','01000000000000000000000000000000',1152921504606846983),
('invoices',10,'b09040a7-0c9c-11f2-a025-02fc00000001','01000000000000000000000000000000',1152921504606846983);
/*!40000 ALTER TABLE `holdfast_gate_writer` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_suspect`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_suspect` (
  `lock_name` varbinary(512) NOT NULL,
  `conn` bigint unsigned NOT NULL,
  `started` varbinary(32) DEFAULT NULL,
  `noted_at` datetime(6) DEFAULT NULL,
  `began_by` bigint DEFAULT NULL,
  `later` int NOT NULL DEFAULT '0',
  PRIMARY KEY (`lock_name`,`conn`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_suspect` WRITE;
/*!40000 ALTER TABLE `holdfast_suspect` DISABLE KEYS */;
/*!40000 ALTER TABLE `holdfast_suspect` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `invoice`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `invoice` (
  `id` int NOT NULL,
  `paid` tinyint(1) DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `invoice` WRITE;
/*!40000 ALTER TABLE `invoice` DISABLE KEYS */;
INSERT INTO `invoice` VALUES
(1,NULL);
/*!40000 ALTER TABLE `invoice` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `orders`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `orders` (
  `id` int NOT NULL,
  `customer_id` int DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `orders` WRITE;
/*!40000 ALTER TABLE `orders` DISABLE KEYS */;
INSERT INTO `orders` VALUES
(1,7);
/*!40000 ALTER TABLE `orders` ENABLE KEYS */;
UNLOCK TABLES;
/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;

/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;
/*!40014 SET FOREIGN_KEY_CHECKS=@OLD_FOREIGN_KEY_CHECKS */;
/*!40014 SET UNIQUE_CHECKS=@OLD_UNIQUE_CHECKS */;
/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;

DELIMITER //
-- A table that cannot roll back would keep the write that its guard refuses. This check needs no
-- procedure, so it fails by naming a column that does not exist.
SET @holdfast_query = IFNULL(
  (SELECT CONCAT('DO `ZHF30: the table is ', MIN(t.engine), ', and would keep a refused write: convert it with ALTER TABLE and ENGINE=InnoDB`')
    FROM information_schema.TABLES t JOIN information_schema.ENGINES e ON e.engine = t.engine
    WHERE t.table_schema = DATABASE() AND e.transactions <> 'YES'
      AND IF(@@lower_case_table_names, CAST(LOWER(t.table_name) AS BINARY) = CAST(LOWER(CONVERT(x'696e766f696365' USING utf8mb4)) AS BINARY), CAST(t.table_name AS BINARY) = CAST(CONVERT(x'696e766f696365' USING utf8mb4) AS BINARY))),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

-- Two gates of one database would not fence the holders of each other. MySQL has no IF outside a procedure,
-- and this check must leave none behind, so it fails by naming a column that does not exist.
SET @holdfast_query = IF(
  NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate')
  AND (EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast') AND table_name = 'holdfast_gate')
    OR EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = TRIM(TRAILING '_holdfast' FROM DATABASE()) AND table_name = 'holdfast_gate')),
  CONCAT('DO `ZHF30: this would be a second gate: run the script in database ',
    REPLACE(IF(RIGHT(DATABASE(), 9) = '_holdfast', TRIM(TRAILING '_holdfast' FROM DATABASE()), CONCAT(DATABASE(), '_holdfast')), '`', '``'), '`'),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE PROCEDURE IF NOT EXISTS holdfast_inspect(revision int) SQL SECURITY INVOKER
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

CALL holdfast_inspect(5)//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_check */ /*M! DO 0 */ //

-- Refuses a server that can lose commits, or whose data can change without the locks of the gate.
-- Each transaction checks the settings. Installing and arming also make the slower, thorough checks.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_check(thorough bool) SQL SECURITY INVOKER
COMMENT 'holdfast revision 2'
BEGIN
  DECLARE why varchar(512) CHARACTER SET utf8mb4;
  DECLARE may_lose_commits bool DEFAULT FALSE;
  IF @@GLOBAL.innodb_flush_log_at_trx_commit = 2 OR @@GLOBAL.log_bin AND @@GLOBAL.sync_binlog <> 1 THEN BEGIN
    DECLARE EXIT HANDLER FOR 1142, 1146 BEGIN END;  -- An operator accepts the risk by creating this table.
    SELECT COUNT(*) = 0 INTO may_lose_commits FROM holdfast_accept_lost_commits WHERE FALSE;
  END; END IF;
  IF CONCAT(@@GLOBAL.read_only) NOT IN ('0', 'OFF') THEN
    SET why = 'the server is read-only: connect to the primary';
  ELSEIF @@GLOBAL.innodb_flush_log_at_trx_commit = 0 THEN
    SET why = 'a power failure can lose commits and marks: set innodb_flush_log_at_trx_commit to 1';
  ELSEIF @@GLOBAL.innodb_flush_log_at_trx_commit = 2 AND NOT may_lose_commits THEN
    SET why = 'a power failure can lose marks: set innodb_flush_log_at_trx_commit to 1, or create table holdfast_accept_lost_commits';
  ELSEIF @@GLOBAL.log_bin AND @@GLOBAL.sync_binlog <> 1 AND NOT may_lose_commits THEN
    SET why = 'a power failure can lose marks: set sync_binlog to 1, or create table holdfast_accept_lost_commits';
  ELSEIF @@GLOBAL.log_bin AND @@SESSION.binlog_format = 'STATEMENT' THEN
    SET why = 'binlog_format is STATEMENT, which cannot replicate the gate: set it to ROW';
  ELSEIF thorough THEN
    SET @holdfast_cluster = 0, @holdfast_replica = 0;
    -- A procedure cannot name a variable or table that its server lacks, and listing all variables is slow.
    SET @holdfast_query = CONCAT('SET @holdfast_cluster = @@GLOBAL.', IF(LOCATE('MariaDB', VERSION()), 'wsrep_on', 'wsrep_provider <> ''none'''));
    BEGIN
      DECLARE EXIT HANDLER FOR 1193 BEGIN END;  -- no such variable
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
    END;
    SET @holdfast_query = IF(LOCATE('MariaDB', VERSION()),
      'SELECT COUNT(*) INTO @holdfast_replica FROM information_schema.GLOBAL_STATUS WHERE variable_name = ''SLAVES_RUNNING'' AND variable_value <> ''0''',
      'SET @holdfast_cluster = @holdfast_cluster OR NOT @@GLOBAL.group_replication_single_primary_mode');
    BEGIN
      DECLARE EXIT HANDLER FOR 1193 BEGIN END;
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
    END;
    IF NOT LOCATE('MariaDB', VERSION()) THEN
      BEGIN
        -- A user who may not read this table can recognize a replica only by read_only.
        DECLARE EXIT HANDLER FOR 1142 BEGIN END;
        SELECT COUNT(*) INTO @holdfast_replica FROM performance_schema.replication_applier_status
          WHERE service_state = 'ON' AND LOCATE('group_replication_', channel_name) <> 1;
      END;
    END IF;
    IF @holdfast_cluster THEN
      SET why = 'row locks do not span the nodes of Galera or multi-primary Group Replication: use a single primary';
    ELSEIF @holdfast_replica THEN
      SET why = 'the server replicates from another, whose writes bypass this gate: connect to the primary';
    END IF;
  END IF;
  IF why IS NOT NULL THEN
    SET why = LEFT(CONCAT('ZHF30: ', why), 128);
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why;
  END IF;
END//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

CALL holdfast_check(TRUE)//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_inspect */ /*M! DO 0 */ //

-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_inspect(revision int) SQL SECURITY INVOKER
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

-- A relay cannot record its connections while the tables of the gate are locked or gone. If it then dies, their
-- statements run on. A row without began_by is evidence of that, for one lock or, with an empty name, for all.
-- holdfast_find_suspect replaces it with a row for each connection that may be running such a statement.
-- began_by is the Unix time by which that statement had begun, and later counts those that have followed it.
CREATE TABLE IF NOT EXISTS holdfast_suspect (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, started varbinary(32), noted_at datetime(6),
  began_by bigint, later int NOT NULL DEFAULT 0, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- A fresh migration drops all tables, but no procedures. Note that now, because the next statements hide it.
SET @holdfast_query = IF(
  EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_admit')
  AND NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection'),
  'INSERT IGNORE INTO holdfast_suspect (lock_name, conn) VALUES (SPACE(0), CONNECTION_ID())',
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

-- The tables of the MariaDB gate. Lock names are compared byte for byte. A row of
-- holdfast_gate_step records the outcome of a session's last guarded transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate (
	lock_name varbinary(512) NOT NULL PRIMARY KEY,
	active varbinary(64) NOT NULL
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_mark (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	raised_at datetime(6) NOT NULL,
	raised_by varbinary(512) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_intent (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_step (
	id varbinary(64) NOT NULL PRIMARY KEY,
	begun_at datetime NOT NULL,
	KEY begun_at (begun_at)
) ENGINE=InnoDB//

-- A fenced transaction writes its row first, so an uncommitted row identifies an open transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate_writer (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, step varbinary(36) NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- The server cannot list named locks, so their names end with a seat number. This table has every
-- number that a joined connection has used, and grows only with the peak number of them.
CREATE TABLE IF NOT EXISTS holdfast_gate_seat (seat int unsigned NOT NULL PRIMARY KEY) ENGINE=InnoDB//

-- The connections that have joined a token, or that a relay serves. Unlike a named lock, a row survives a
-- reset of its connection. IDs are used again after a restart, so started identifies the start of the server.
-- relayed is set if a relay has made the record. For its control connection, it is the newest ID.
CREATE TABLE IF NOT EXISTS holdfast_gate_connection (
  lock_name varbinary(512) NOT NULL, started varbinary(32) NOT NULL, conn bigint unsigned NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, relayed bigint unsigned, PRIMARY KEY (lock_name, started, conn)
) ENGINE=InnoDB//

-- Judges a token in the order of fence.Judge, and returns its number and domain. The share locks
-- keep the mark from rising until the transaction ends. All safety rests on them.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_judge(guarded blob, offered blob, writing bool, OUT n decimal(19), OUT d blob) SQL SECURITY INVOKER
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_carry */ /*M! DO 0 */ //

-- Fences the open transaction with an armed token. Call it first, with autocommit off.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_carry(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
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
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_seal() SQL SECURITY INVOKER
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_guard */ /*M! DO 0 */ //

-- The triggers of a guarded table call this for each row.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_guard(guarded varbinary(512)) SQL SECURITY INVOKER
READS SQL DATA
COMMENT 'holdfast revision 4'
guarding: BEGIN
  DECLARE n, seen bigint unsigned;
  DECLARE d varbinary(64);
  DECLARE is_carried bool DEFAULT (LOCATE(CONCAT(x'00', guarded, x'00'), @holdfast_carried) AND @holdfast_writer IS NOT NULL) IS TRUE;
  -- With max_error_count = 0, a SELECT INTO that finds no row calls no handler. So only NULL shows a missing row.
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  -- A plain read would start the snapshot of the job. A locking read of a missing row would block other locks.
  IF (@holdfast_has_joined IS TRUE OR NOT is_carried) AND IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40)) THEN  -- so the rows exist
    -- The share locks protect the write until its commit, even if the connection releases its named locks.
    SELECT domain, number INTO d, n FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)
      WHERE lock_name = guarded AND domain = active AND slot = 0 LOCK IN SHARE MODE;
    IF n IS NOT NULL THEN
      IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), IFNULL(@holdfast_seat, 0))) = CONNECTION_ID() THEN LEAVE guarding; END IF;
      IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), '/', CONNECTION_ID())) THEN LEAVE guarding; END IF;  -- see holdfast_admit
    END IF;
    SET d = NULL, n = NULL;
  END IF;
  IF is_carried THEN
    SELECT domain, number INTO d, n FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = CONNECTION_ID() AND step = @holdfast_writer LOCK IN SHARE MODE;
  ELSE  -- no token, or one that an older holdfast_carry has added
    SELECT domain, number INTO d, n FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = CONNECTION_ID() AND step = @holdfast_writer;
  END IF;
  IF n IS NOT NULL THEN
    SELECT number INTO seen FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)  -- again, in case of an implicit commit
      WHERE lock_name = guarded AND active = d AND domain = d AND slot = 0 AND number = n LOCK IN SHARE MODE;
  END IF;
  IF seen IS NULL THEN
    SIGNAL SQLSTATE 'ZHF10' SET MESSAGE_TEXT = 'ZHF10: this transaction carries no current token for the row';
  END IF;
END//

-- Refuses a column for a lock template if its values are not text, because no lock could match them.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_check_column(guarded_table varchar(64) CHARACTER SET utf8mb4, name varchar(64) CHARACTER SET utf8mb4) SQL SECURITY INVOKER
BEGIN
  DECLARE why varchar(128) CHARACTER SET utf8mb4 DEFAULT CONCAT('ZHF30: column ', LEFT(name, 30), ' is binary: use a generated text column in the template, such as its HEX');
  IF EXISTS (SELECT 1 FROM information_schema.COLUMNS WHERE table_schema = TRIM(TRAILING '_holdfast' FROM DATABASE()) AND CAST(table_name AS BINARY) = CAST(guarded_table AS BINARY)
      AND CAST(LOWER(column_name) AS BINARY) = CAST(LOWER(name) AS BINARY)
      -- Applications also keep text in varbinary, to compare it exactly. 16 bytes are a UUID.
      AND (data_type IN ('binary', 'bit', 'geometry', 'point') OR column_type = 'varbinary(16)')) THEN
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why;
  END IF;
END//

-- Sets @holdfast_started, which identifies this start of this server.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_identify() SQL SECURITY INVOKER
BEGIN
  IF @holdfast_started IS NULL THEN
    -- The server computes Uptime from the time of the statement, so the difference is exact.
    SET @holdfast_query = CONCAT('SELECT LEFT(SHA2(CONCAT_WS(''/'', HEX(@@hostname), @@port, FLOOR(UNIX_TIMESTAMP() - variable_value)), 256), 32)',
      ' INTO @holdfast_started FROM ', IF(LOCATE('MariaDB', VERSION()), 'information', 'performance'), '_schema.global_status WHERE variable_name = ''Uptime''');
    PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
  END IF;
END//

-- Kills a connection. outcome is gone, ending, denied or spared. Only KILL can tell that a connection
-- is gone, because the process list hides other users and unfinished logins.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_kill(victim bigint unsigned, OUT outcome varbinary(8)) SQL SECURITY INVOKER
BEGIN
  DECLARE activity, its_database varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci;
  DECLARE is_repair, may_write bool;
  DECLARE EXIT HANDLER FOR 1095 SET outcome = 'denied';
  DECLARE EXIT HANDLER FOR 1094 BEGIN
    SET outcome = 'gone';
    -- MySQL denies that a connection exists while it still rolls back, and its rows are still locked.
    IF @@performance_schema AND NOT LOCATE('MariaDB', VERSION()) THEN
      -- A stored statement would keep the first result of this function.
      SET @holdfast_query = CONCAT('SET @holdfast_thread = PS_THREAD_ID(', victim, ')');
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
      SET outcome = IF(@holdfast_thread IS NULL, 'gone', 'ending');
    END IF;
  END;
  -- MyISAM, Aria and MEMORY cannot roll back, and a killed OPTIMIZE or REPAIR leaves the table crashed.
  -- The server does not show which tables a statement uses, so any that is not blocked may use these.
  -- MariaDB shows Busy when it cannot look at a connection just now, which may then be doing anything.
  SELECT MAX(IF(command = 'Busy', 'unknown', IFNULL(state, ''))), MAX(db) INTO activity, its_database FROM information_schema.PROCESSLIST
    WHERE id = victim AND command IN ('Query', 'Execute', 'Bulk_execute', 'Busy');
  SET is_repair = activity REGEXP '^unknown|repair|sorting index|saving state',
    may_write = activity NOT REGEXP '^(waiting for .*lock|sending to client|writing to net)';
  IF may_write AND NOT is_repair THEN
    SELECT COUNT(*) > 0 INTO may_write FROM information_schema.TABLES
      WHERE table_schema = IFNULL(its_database, DATABASE()) AND table_type <> 'SYSTEM VIEW' AND engine IN ('MyISAM', 'Aria', 'MEMORY', 'MRG_MyISAM', 'ARCHIVE', 'CSV');
  END IF;
  IF may_write THEN SET outcome = 'spared';
  ELSE
    KILL CONNECTION victim;
    SET outcome = 'ending';
  END IF;
END//

-- Finds a relay that serves connections without a record, because the tables of the gate were locked or
-- replaced. A relay whose records are complete holds a named lock with the ID of its newest one.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_relay(guarded varbinary(512), d varbinary(64), n decimal(19), OUT relay bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  SELECT IF(COUNT(*), NULL, IS_USED_LOCK(relay_key)) INTO relay FROM holdfast_gate_connection
    WHERE lock_name = guarded AND started = @holdfast_started AND conn = IS_USED_LOCK(relay_key) AND IS_USED_LOCK(CONCAT(relay_key, relayed));
  IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), '/', IFNULL(relay, 0))) THEN SET relay = NULL; END IF;  -- it serves this very token
END//

-- Deletes the records of older tokens than n of domain d whose connections are gone. alive is a connection that
-- is not. Call it while the row of the gate is locked, and roll back unless alive is NULL.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_sweep(guarded varbinary(512), d varbinary(64), n decimal(19), OUT alive bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE its_start varbinary(32);
  DECLARE victim bigint unsigned;
  DECLARE outcome varbinary(8);
  DECLARE older CURSOR FOR SELECT started, conn FROM holdfast_gate_connection WHERE lock_name = guarded AND (domain <> d OR number < n);
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  CALL holdfast_identify();
  CALL holdfast_find_relay(guarded, d, n, alive);
  OPEN older;
  WHILE alive IS NULL DO
    FETCH older INTO its_start, victim;
    SET outcome = 'gone';
    IF its_start = @holdfast_started AND victim <> CONNECTION_ID() THEN
      -- A connection that can be seen has time to finish, until holdfast_evict.
      IF EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE id = victim) THEN SET outcome = 'spared';
      ELSE CALL holdfast_kill(victim, outcome);
      END IF;
    END IF;
    IF outcome = 'gone' THEN DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = its_start AND conn = victim;
    ELSE SET alive = victim;
    END IF;
  END WHILE;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_evict */ /*M! DO 0 */ //

-- Kills the connections that have joined a token below n, or have an open transaction with one.
-- blocker is one that has not ended. @holdfast_obstacle says why, and is an outcome of holdfast_kill, or relay.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_evict(guarded varbinary(512), d varbinary(64), n decimal(19), INOUT blocker bigint unsigned) SQL SECURITY INVOKER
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
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40);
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_move */ /*M! DO 0 */ //

-- Makes d the active domain and offered its mark, if the record is still the one that the caller
-- judged. Marks only rise, so their sum shows every change.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_move(guarded varbinary(512), former varbinary(64), total decimal(65), d varbinary(64), n decimal(19), offered blob)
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
    SELECT MAX(IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, former, seen), 256), 40), seat))) INTO joined FROM holdfast_gate_seat;
    IF joined IS NULL THEN CALL holdfast_sweep(guarded, d, n, joined); END IF;
    IF joined IS NULL THEN LEAVE draining; END IF;
    IF UTC_TIMESTAMP(6) > deadline THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: a connection has joined an older token'; END IF;
    DO SLEEP(0.005);
  END LOOP;
  INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
  UPDATE holdfast_gate SET active = d WHERE lock_name = guarded;
  COMMIT;
  SET innodb_lock_wait_timeout = saved;
END//

-- Records the connections that a relay has served during a backup, because it may be paused now. Call it after
-- announcing a newer token, so that the relay serves no further ones, and then commit.
--
-- The relay holds a named lock for each connection, but the server cannot list named locks. So the relay also holds
-- one for each prefix of 0, 8, 16 and 24 bits of their IDs, and this procedure searches that tree.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_adopt(guarded varbinary(512)) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE d varbinary(64);
  DECLARE n, relay, id, open_bits bigint unsigned;
  DECLARE relays CURSOR FOR SELECT conn, domain, number FROM holdfast_gate_connection
    WHERE lock_name = guarded AND started = @holdfast_started AND relayed <> 0 AND IS_USED_LOCK(CONCAT('holdfast ids ', conn, '/32/0'));
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  OPEN relays;
  LOOP
    FETCH relays INTO relay, d, n;
    -- This waits for a holdfast_admit that began before the announcement.
    SELECT COUNT(*) INTO id FROM holdfast_gate WHERE lock_name = guarded FOR UPDATE;
    SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
    SET id = 0, open_bits = 24;
    WHILE open_bits < 32 DO
      IF open_bits > 0 AND IS_USED_LOCK(CONCAT('holdfast ids ', relay, '/', open_bits, '/', id >> open_bits)) THEN
        SET open_bits = open_bits - 8;
      ELSE
        IF open_bits = 0 AND IS_USED_LOCK(CONCAT(token_key, '/', id)) THEN
          INSERT IGNORE INTO holdfast_gate_connection VALUES (guarded, @holdfast_started, id, d, n, id);
        END IF;
        SET id = id + (1 << open_bits);
        WHILE MOD(id >> open_bits, 256) = 0 DO
          SET open_bits = open_bits + 8;
        END WHILE;
      END IF;
    END WHILE;
    -- While its tree is complete, the relay holds the named lock that holdfast_find_relay expects for the ID 0.
    UPDATE holdfast_gate_connection SET relayed = 0
      WHERE lock_name = guarded AND started = @holdfast_started AND conn = relay AND IS_FREE_LOCK(CONCAT(relay_key, relayed));
  END LOOP;
END//

-- A dead relay may have served a connection without a record, while a backup had locked the tables. Its successor
-- must then wait for statements that could be those of any client. A relay spares it that wait with a promise: before
-- it serves such a connection, it starts holdfast_leave_evidence, which the server finishes even if the relay dies.
--
-- Each relay of a token has a row for this in holdfast_gate_connection, written before it serves anything. Its column
-- relayed is NULL for a promise, 1 for evidence, and 0 if the relay cannot promise. Its column started is not that of
-- any server, so every release deletes the row together with the records, and kills nothing for it. That value also
-- depends on when the table was created, because a restore brings back a promise without the newer records.

-- Runs on a connection of its own, for as long as the backup takes. The relay serves the connection only after it has
-- seen the named lock, which proves that the call has begun, and after it has then used its control connection.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_leave_evidence(guarded varbinary(512), promise varbinary(32), id bigint unsigned) SQL SECURITY INVOKER
leaving: BEGIN
  IF guarded IS NULL THEN LEAVE leaving; END IF;  -- the relay tests its right to call this
  IF GET_LOCK(CONCAT('holdfast evidence ', id), 0) IS NOT TRUE THEN
    SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: an earlier call has not ended';
  END IF;
  SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
  SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1;
  attempts: LOOP BEGIN
    DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
    UPDATE holdfast_gate_connection SET relayed = 1 WHERE lock_name = guarded AND started = promise AND conn = id;
    COMMIT;
    LEAVE attempts;
  END; END LOOP;
  DO RELEASE_LOCK(CONCAT('holdfast evidence ', id));
END//

-- Says whether the records of the dead relays of the token seen are complete, are missing a connection, or have
-- evidence pending. The verdict is NULL without a promise, as after a relay of release 0.8.0.
--
-- Call it at READ COMMITTED, after finding that no connection has joined that token. The order of the three checks is
-- the proof. The control connections are gone, so each call for a served connection has taken its named lock. If that
-- lock is free afterwards, the call has committed, and the last query sees its evidence. Only a relay that has since
-- recorded all its connections removes that.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_read_promise(guarded varbinary(512), d varbinary(64), seen decimal(19), OUT verdict varbinary(8)) SQL SECURITY INVOKER
BEGIN
  DECLARE promise varbinary(32);
  DECLARE pending int;
  SELECT MAX(CONCAT('promise ', LEFT(SHA2(CONCAT(@holdfast_started, FLOOR(UNIX_TIMESTAMP(create_time))), 256), 24))) INTO promise
    FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection';
  SELECT COUNT(IS_USED_LOCK(CONCAT('holdfast evidence ', conn))) INTO pending
    FROM holdfast_gate_connection WHERE lock_name = guarded AND started = promise;
  SELECT CASE
      WHEN pending THEN 'pending'
      WHEN MAX(started = promise AND relayed = 1) THEN 'missing'
      WHEN MAX(started = promise) AND MIN(domain = d AND number = seen AND (started = @holdfast_started OR started = promise AND relayed IS NULL)) THEN 'complete'
    END INTO verdict
    FROM holdfast_gate_connection WHERE lock_name = guarded AND (started = @holdfast_started OR LEFT(started, 8) = 'promise ');
END//

-- The copy of holdfast_find_suspect that holdfast_arm calls.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_suspect_copy(guarded varbinary(512), d varbinary(64), n decimal(19), dead_relay bigint unsigned, OUT suspect bigint unsigned)
SQL SECURITY INVOKER
finding: BEGIN
  DECLARE application varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT TRIM(TRAILING '_holdfast' FROM DATABASE());
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE affected, holder, its_user varbinary(512);
  DECLARE noted, busy_id, began, newer_than bigint;
  DECLARE writers mediumblob DEFAULT '';
  DECLARE has_procedures, is_here, is_of_holder bool;
  -- The server does not say whether a statement writes, so all may. But one that is delivering rows, as a dump
  -- mostly is, has a client that lives or else fails. MariaDB shows Busy when it cannot look at a connection just now.
  DECLARE busy CURSOR FOR SELECT id, UNIX_TIMESTAMP() - time, db IS NULL OR db = application, user
    FROM information_schema.PROCESSLIST
    WHERE command IN ('Query', 'Execute', 'Bulk_execute', 'Busy') AND id <> CONNECTION_ID() AND user <> 'system user'
      AND IFNULL(state, '') NOT IN ('Sending to client', 'Writing to net');

  SELECT COUNT(*), MIN(IF(began_by IS NULL, lock_name, NULL)) INTO noted, affected
    FROM holdfast_suspect FORCE INDEX (PRIMARY) WHERE lock_name IN (guarded, '') FOR UPDATE;
  IF affected IS NOT NULL THEN
    SET newer_than = 0;
  ELSEIF dead_relay IS NOT NULL THEN
    SET affected = guarded, newer_than = dead_relay;
  ELSEIF noted = 0 THEN
    LEAVE finding;
  END IF;

  CALL holdfast_identify();
  -- IDs are used again after a restart.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND (started <> @holdfast_started OR began_by IS NULL AND newer_than = 0);
  SELECT COUNT(*) > 0 INTO has_procedures
    FROM information_schema.ROUTINES WHERE routine_schema = application AND routine_type = 'PROCEDURE' AND LEFT(routine_name, 9) <> 'holdfast_';
  SELECT MAX(SUBSTRING_INDEX(raised_by, '@', 1)) INTO holder FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;

  OPEN busy;
  BEGIN
    DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
    LOOP
      FETCH busy INTO busy_id, began, is_here, its_user;
      SET writers = CONCAT(writers, ',', busy_id);
      -- If the tables were dropped or restored, the mark may not name the holder. Most successors have its user.
      SET is_of_holder = its_user = holder OR newer_than = 0 AND its_user = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY);
      -- A procedure runs in its own database. Only evidence justifies waiting for statements in others.
      IF busy_id > newer_than AND (is_here OR is_of_holder AND (newer_than = 0 OR @holdfast_has_evidence)) THEN
        REPLACE INTO holdfast_suspect VALUES (affected, busy_id, @holdfast_started, UTC_TIMESTAMP(6), UNIX_TIMESTAMP(), 0);
      END IF;
      -- The process list counts whole seconds, so began can be one too high.
      UPDATE holdfast_suspect SET began_by = UNIX_TIMESTAMP(), later = later + 1
        WHERE lock_name IN (guarded, '') AND conn = busy_id AND began > began_by + 1;
      IF NOT is_here AND NOT has_procedures THEN
        SELECT COUNT(*) > 0 INTO has_procedures FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND conn = busy_id;
      END IF;
    END LOOP;
  END;

  -- A client that never pauses must not keep the successor waiting. But the next statement of a batch can
  -- still begin after its client has died, and so can many in a procedure, which looks the same from here.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND began_by IS NOT NULL
    AND (NOT FIND_IN_SET(conn, writers) OR later > IF(has_procedures, 10, 1));

  -- A relay that repairs the gate after its own command knows its connections, and has ended them.
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
  IF IS_USED_LOCK(CONCAT(token_key, '/', IFNULL(IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), 0))) THEN
    LEAVE finding;
  END IF;
  SELECT MIN(s.conn) INTO suspect FROM holdfast_suspect s WHERE s.lock_name IN (guarded, '')
    AND NOT EXISTS (SELECT 1 FROM holdfast_gate_mark m WHERE m.lock_name = guarded AND m.raised_at > s.noted_at);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_raise */ /*M! DO 0 */ //

-- Raises the mark inside the open transaction, for tests that roll everything back. It evicts
-- nobody. holdfast_arm does not call it, because its callers may lack that grant.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_raise(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE n, seen, joined decimal(20);
  DECLARE d varbinary(64);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  INSERT INTO holdfast_gate VALUES (guarded, d) ON DUPLICATE KEY UPDATE active = IF(active = '', d, active);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 FOR UPDATE;
  IF seen < n THEN
    SELECT MAX(IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40), seat))) INTO joined FROM holdfast_gate_seat;
    IF joined IS NULL THEN CALL holdfast_sweep(guarded, d, n, joined); END IF;
    IF joined THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: a connection has joined an older token'; END IF;
    INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
  END IF;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_arm */ /*M! DO 0 */ //

-- Raises the mark, in one commit if no older token is in use. Otherwise it announces the token, so that
-- older ones cannot be used again, waits one second, and then kills their connections. It gives up after
-- about three seconds. The message ends with "try again" if the obstacle will go away by itself.
-- Released clients rely on that ending, and on one error code for all obstacles.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_arm(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
MODIFIES SQL DATA
COMMENT 'holdfast revision 5'
arming: BEGIN
  DECLARE n, seen, joined, blocker decimal(20);
  DECLARE relay, dead_relay, suspect bigint unsigned;
  DECLARE d, predecessor varbinary(512);
  DECLARE verdict varbinary(8);
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE why varchar(256) CHARACTER SET utf8mb4;
  DECLARE contended, is_locked, has_evicted, may_not_evict bool DEFAULT FALSE;
  DECLARE pause decimal(4, 3) DEFAULT 0.002;
  DECLARE row_wait, table_wait bigint;
  DECLARE evict_at, deadline datetime(6);
  IF guarded IS NULL AND offered = 'probe' THEN  -- see holdfast_require_current
    SET @holdfast_reads_promises = TRUE;
    LEAVE arming;
  END IF;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: arm before the transaction';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;  -- fails inside a transaction, and leaves it open
  END;
  IF @holdfast_refused IS TRUE THEN SET SESSION TRANSACTION READ WRITE; SET @holdfast_refused = FALSE; END IF;  -- see holdfast_join
  START TRANSACTION;
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1318 BEGIN END;  -- wrong number of arguments
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      -- Programs that installed holdfast_commit themselves need no other procedure, and never had these checks.
      IF NOT EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_commit' AND routine_comment = '') THEN
        ROLLBACK;
        RESIGNAL;
      END IF;
    END;
    -- These calls only show that the procedures exist, much faster than information_schema does.
    CALL holdfast_carry(); CALL holdfast_evict(); CALL holdfast_seal(NULL);
    CALL holdfast_check(TRUE);
    IF LENGTH(@holdfast_block_keys) THEN CALL holdfast_release(NULL); END IF;  -- an ORM has abandoned a block
  END;
  SET row_wait = @@innodb_lock_wait_timeout, table_wait = @@lock_wait_timeout,
    evict_at = UTC_TIMESTAMP(6) + INTERVAL 1 SECOND, deadline = evict_at + INTERVAL 2 SECOND;
  SET innodb_lock_wait_timeout = 1, lock_wait_timeout = 1;
  attempts: LOOP BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; SET innodb_lock_wait_timeout = row_wait, lock_wait_timeout = table_wait; RESIGNAL; END;
    attempt: BEGIN
      DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
      SET dead_relay = NULL, suspect = NULL, verdict = NULL;
      CALL holdfast_judge(guarded, offered, FALSE, n, d);
      -- holdfast_judge has not locked a mark that appeared just now, and seen must stay true until the mark is stored.
      SELECT IFNULL(MAX(number), 0), MAX(raised_by) INTO seen, predecessor FROM holdfast_gate_mark
        WHERE lock_name = guarded AND domain = d AND slot = 0 LOCK IN SHARE MODE;
      -- The first arming of a lock finds no row to lock, so another may have overtaken it.
      IF seen >= n THEN CALL holdfast_judge(guarded, offered, FALSE, n, d);
      ELSEIF contended THEN
        INSERT INTO holdfast_gate_intent VALUES (guarded, d, 0, n, offered)
          ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), number = GREATEST(number, n);
        COMMIT AND CHAIN;
        -- A relay admits nothing after that announcement. If its records are complete now, its end is no evidence of missing ones.
        IF IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)) THEN
          CALL holdfast_identify();
          BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 BEGIN END;  -- grants on single procedures may lack this one
            CALL holdfast_adopt(guarded);
            COMMIT AND CHAIN;
          END;
          CALL holdfast_find_relay(guarded, d, n, relay);
          SET @holdfast_complete_for = IF(relay IS NULL AND IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), offered, NULL);
        END IF;
      ELSE
        SELECT COUNT(*) INTO is_locked FROM holdfast_gate WHERE lock_name = guarded AND active = d FOR UPDATE SKIP LOCKED;
        IF seen > 0 AND NOT is_locked THEN LEAVE attempt; END IF;
      END IF;
      IF seen < n AND (contended OR seen = 0) THEN  -- no lock has kept the verdict valid
        INSERT INTO holdfast_gate VALUES (guarded, d) ON DUPLICATE KEY UPDATE active = IF(active = '', d, active);  -- waits for the writers
        CALL holdfast_judge(guarded, offered, FALSE, n, d);
        SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;
      END IF;
      IF seen < n THEN  -- Nobody can join while the row of the gate is locked.
        SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40);
        SELECT MAX(IS_USED_LOCK(CONCAT(token_key, seat))) INTO joined FROM holdfast_gate_seat;
        IF joined = CONNECTION_ID() THEN
          SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = 'ZHF30: this connection has joined an older token of the lock: leave it before arming';
        ELSEIF joined IS NULL AND (IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)) OR EXISTS (SELECT 1 FROM holdfast_gate_connection WHERE lock_name = guarded)) THEN
          -- holdfast_sign_off is about to delete records that would look like those of a dead relay.
          IF IS_USED_LOCK(CONCAT(token_key, '/leaving')) THEN LEAVE attempt; END IF;
          CALL holdfast_identify();
          SELECT MIN(conn) INTO dead_relay FROM holdfast_gate_connection
            WHERE lock_name = guarded AND started = @holdfast_started AND relayed IS NOT NULL AND NOT @holdfast_complete_for <=> offered;
          IF dead_relay THEN BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 BEGIN END;  -- without a verdict, assume that records are missing
            CALL holdfast_read_promise(guarded, d, seen, verdict);
          END; END IF;
          IF verdict = 'pending' THEN LEAVE attempt; END IF;
          IF verdict = 'complete' THEN SET dead_relay = NULL; END IF;
          CALL holdfast_sweep(guarded, d, n, joined);
        END IF;
        IF joined THEN LEAVE attempt; END IF;
        BEGIN
          -- An older dump lacks these objects, and so do grants on single ones.
          DECLARE EXIT HANDLER FOR 1142, 1146, 1305, 1370 BEGIN END;
          IF dead_relay OR EXISTS (SELECT 1 FROM holdfast_suspect WHERE lock_name IN (guarded, '')) THEN BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 CALL holdfast_find_suspect(guarded, d, n, dead_relay, suspect);
            SET @holdfast_has_evidence = verdict <=> 'missing';
            CALL holdfast_find_suspect_copy(guarded, d, n, dead_relay, suspect);
          END; END IF;
        END;
        IF suspect THEN
          COMMIT;  -- so that the next attempt does not wait for newer statements
          LEAVE attempt;
        END IF;
        INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
        DELETE w FROM holdfast_gate_writer w FORCE INDEX (PRIMARY) WHERE lock_name = guarded;
      END IF;
      COMMIT;
      LEAVE attempts;
    END;
    ROLLBACK;
    IF UTC_TIMESTAMP(6) > deadline AND (has_evicted OR (seen < n) IS NOT TRUE) THEN
      SET why = LEFT(CONCAT('55P03: ', CASE
        WHEN suspect THEN CONCAT('an older transaction has not ended: connection ', suspect, ' may be left from an earlier holdfast run: try again')
        WHEN may_not_evict THEN 'an older transaction has not ended: ending it needs EXECUTE on holdfast_evict'
        WHEN blocker IS NULL THEN 'a backup or another session has locked the tables of the gate: try again'
        ELSE CONCAT('an older transaction has not ended: connection ', blocker, CASE
          WHEN @holdfast_obstacle = 'spared' THEN ' is running a statement that may not roll back: try again'
          WHEN @holdfast_obstacle = 'relay' THEN ' is a relay (end its holdfast run, do not KILL it): try again'
          WHEN NOT @holdfast_denied THEN ' was killed and is rolling back: try again'
          WHEN SUBSTRING_INDEX(predecessor, '@', 1) = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY) THEN ' is running as another definer or user, or logging in: try again'
          ELSE CONCAT(' (ending it needs the same user or CONNECTION', IF(LOCATE('MariaDB', VERSION()), ' ', '_'), 'ADMIN)')
        END)
      END), 128);
      SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = why;
    END IF;
    IF seen < n AND UTC_TIMESTAMP(6) >= evict_at THEN BEGIN
      DECLARE EXIT HANDLER FOR 1370 SET may_not_evict = TRUE;
      DECLARE EXIT HANDLER FOR 1205 ROLLBACK;
      SET has_evicted = TRUE, evict_at = UTC_TIMESTAMP(6) + INTERVAL 500000 MICROSECOND;
      CALL holdfast_evict(guarded, d, n, blocker);
    END; ELSEIF contended THEN
      DO SLEEP(pause);
      SET pause = LEAST(2 * pause, 0.05);
    END IF;
    SET contended = TRUE;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  END; END LOOP;
  SET innodb_lock_wait_timeout = row_wait, lock_wait_timeout = table_wait;
END//

-- Finds a connection whose statement a dead relay may have left without a record. It may be that of any other
-- client, so the caller only waits for it. Call it while the row of the gate is locked, and then commit.
-- dead_relay is the lowest ID that such a relay has recorded, or NULL. @holdfast_has_evidence says that it has left some.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_suspect(guarded varbinary(512), d varbinary(64), n decimal(19), dead_relay bigint unsigned, OUT suspect bigint unsigned)
SQL SECURITY INVOKER
finding: BEGIN
  DECLARE application varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT TRIM(TRAILING '_holdfast' FROM DATABASE());
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE affected, holder, its_user varbinary(512);
  DECLARE noted, busy_id, began, newer_than bigint;
  DECLARE writers mediumblob DEFAULT '';
  DECLARE has_procedures, is_here, is_of_holder bool;
  -- The server does not say whether a statement writes, so all may. But one that is delivering rows, as a dump
  -- mostly is, has a client that lives or else fails. MariaDB shows Busy when it cannot look at a connection just now.
  DECLARE busy CURSOR FOR SELECT id, UNIX_TIMESTAMP() - time, db IS NULL OR db = application, user
    FROM information_schema.PROCESSLIST
    WHERE command IN ('Query', 'Execute', 'Bulk_execute', 'Busy') AND id <> CONNECTION_ID() AND user <> 'system user'
      AND IFNULL(state, '') NOT IN ('Sending to client', 'Writing to net');

  SELECT COUNT(*), MIN(IF(began_by IS NULL, lock_name, NULL)) INTO noted, affected
    FROM holdfast_suspect FORCE INDEX (PRIMARY) WHERE lock_name IN (guarded, '') FOR UPDATE;
  IF affected IS NOT NULL THEN
    SET newer_than = 0;
  ELSEIF dead_relay IS NOT NULL THEN
    SET affected = guarded, newer_than = dead_relay;
  ELSEIF noted = 0 THEN
    LEAVE finding;
  END IF;

  CALL holdfast_identify();
  -- IDs are used again after a restart.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND (started <> @holdfast_started OR began_by IS NULL AND newer_than = 0);
  SELECT COUNT(*) > 0 INTO has_procedures
    FROM information_schema.ROUTINES WHERE routine_schema = application AND routine_type = 'PROCEDURE' AND LEFT(routine_name, 9) <> 'holdfast_';
  SELECT MAX(SUBSTRING_INDEX(raised_by, '@', 1)) INTO holder FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;

  OPEN busy;
  BEGIN
    DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
    LOOP
      FETCH busy INTO busy_id, began, is_here, its_user;
      SET writers = CONCAT(writers, ',', busy_id);
      -- If the tables were dropped or restored, the mark may not name the holder. Most successors have its user.
      SET is_of_holder = its_user = holder OR newer_than = 0 AND its_user = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY);
      -- A procedure runs in its own database. Only evidence justifies waiting for statements in others.
      IF busy_id > newer_than AND (is_here OR is_of_holder AND (newer_than = 0 OR @holdfast_has_evidence)) THEN
        REPLACE INTO holdfast_suspect VALUES (affected, busy_id, @holdfast_started, UTC_TIMESTAMP(6), UNIX_TIMESTAMP(), 0);
      END IF;
      -- The process list counts whole seconds, so began can be one too high.
      UPDATE holdfast_suspect SET began_by = UNIX_TIMESTAMP(), later = later + 1
        WHERE lock_name IN (guarded, '') AND conn = busy_id AND began > began_by + 1;
      IF NOT is_here AND NOT has_procedures THEN
        SELECT COUNT(*) > 0 INTO has_procedures FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND conn = busy_id;
      END IF;
    END LOOP;
  END;

  -- A client that never pauses must not keep the successor waiting. But the next statement of a batch can
  -- still begin after its client has died, and so can many in a procedure, which looks the same from here.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND began_by IS NOT NULL
    AND (NOT FIND_IN_SET(conn, writers) OR later > IF(has_procedures, 10, 1));

  -- A relay that repairs the gate after its own command knows its connections, and has ended them.
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
  IF IS_USED_LOCK(CONCAT(token_key, '/', IFNULL(IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), 0))) THEN
    LEAVE finding;
  END IF;
  SELECT MIN(s.conn) INTO suspect FROM holdfast_suspect s WHERE s.lock_name IN (guarded, '')
    AND NOT EXISTS (SELECT 1 FROM holdfast_gate_mark m WHERE m.lock_name = guarded AND m.raised_at > s.noted_at);
END//

-- A connection joins a token by holding a named lock, which survives commits and rollbacks. It takes
-- that lock while it has a share lock on the mark, and the mark rises only when nobody holds one.
-- A reset of the connection releases named locks, so holdfast_join also records its ID.

-- Fails if holdfast_arm would overlook joined connections. On MariaDB, an older install script replaces it.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_require_current() SQL SECURITY INVOKER
BEGIN
  DECLARE EXIT HANDLER FOR 1305 BEGIN END;  -- an install is replacing it
  DECLARE EXIT HANDLER FOR 1644 SIGNAL SQLSTATE 'ZHF32' SET MESSAGE_TEXT = 'ZHF32: the gate is outdated: run holdfast gate sql install';
  CALL holdfast_arm(NULL, 'probe');
END//

-- Takes the named locks of a seat and of a token. Named locks count, so a connection keeps one seat for
-- all its tokens. If is_new is set, the caller must commit before arming can find the seat.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_register(token_key varchar(64) CHARACTER SET ascii, OUT is_new bool) SQL SECURITY INVOKER
BEGIN
  DECLARE candidate int DEFAULT IFNULL(@holdfast_seat, 0);
  DECLARE tried int DEFAULT 0;
  search: LOOP
    IF GET_LOCK(CONCAT('holdfast seat ', candidate), 0) THEN
      -- A connection that is closing releases its two locks in any order.
      IF GET_LOCK(CONCAT(token_key, candidate), 0) THEN LEAVE search; END IF;
      DO RELEASE_LOCK(CONCAT('holdfast seat ', candidate));
    END IF;
    SET candidate = tried, tried = tried + 1;
  END LOOP;
  SET @holdfast_seat = candidate, is_new = TRUE;
  BEGIN
    DECLARE EXIT HANDLER FOR 1062 SET is_new = FALSE;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      DO RELEASE_LOCK(CONCAT(token_key, candidate)), RELEASE_LOCK(CONCAT('holdfast seat ', candidate));
      RESIGNAL;
    END;
    INSERT INTO holdfast_gate_seat VALUES (candidate);
  END;
END//

-- Judges a token, and records a connection under it. Call it in a transaction.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_record(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE n, announced decimal(19);
  DECLARE d varbinary(64);
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  CALL holdfast_require_current();
  CALL holdfast_check(FALSE);
  CALL holdfast_identify();
  CALL holdfast_judge(guarded, offered, TRUE, n, d);
  SELECT MAX(number) INTO announced FROM holdfast_gate_intent WHERE lock_name = guarded AND domain = d AND slot = 0;
  IF announced > n THEN
    SET why = CONCAT('ZHF15: stale token ', n, ': the gate has seen ', announced);
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = why;
  END IF;
  INSERT INTO holdfast_gate_connection VALUES (guarded, @holdfast_started, id, d, n, NULLIF(id, CONNECTION_ID()))
    ON DUPLICATE KEY UPDATE domain = d, number = n, relayed = IFNULL(NULLIF(id, CONNECTION_ID()), relayed);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_leave */ /*M! DO 0 */ //

-- Ends the effect of one holdfast_join. It fails if the connection has lost its named locks.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_leave(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE n decimal(19);
  DECLARE d varbinary(64);
  DECLARE held varchar(64) CHARACTER SET ascii;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: commit or roll back before leaving';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    START TRANSACTION READ WRITE;
    CALL holdfast_judge(guarded, offered, TRUE, n, d);
    SET held = CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), IFNULL(@holdfast_seat, 0));
    IF RELEASE_LOCK(held) IS NOT TRUE THEN
      SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the connection is not joined: it has reconnected, or released its named locks';
    END IF;
    IF IS_FREE_LOCK(held) THEN  -- or it has joined more than once
      DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID() AND relayed IS NULL;
    END IF;
    COMMIT;
  END;
  DO RELEASE_LOCK(CONCAT('holdfast seat ', @holdfast_seat));
  DO RELEASE_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40));
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_join */ /*M! DO 0 */ //

-- Joins an armed token, outside a transaction. Arming a newer one then kills this connection.
-- After a refusal the session is read-only, until it joins or arms.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_join(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE this_call blob;
  DECLARE is_new bool;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: join before the transaction';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      ROLLBACK;
      -- Drivers lose the error of an init_command, or lend the connection all the same. The clients for Python and
      -- Spring report it, and give the connection to other work. Their releases differ only in how they write the call.
      SET this_call = (SELECT MAX(info) FROM information_schema.PROCESSLIST WHERE id = CONNECTION_ID());
      IF (LOCATE('holdfast_join(UNHEX(', this_call) OR LOCATE('`.holdfast_join(', this_call)) IS NOT TRUE THEN
        SET SESSION TRANSACTION READ ONLY;
        SET @holdfast_refused = TRUE;
      END IF;
      RESIGNAL;
    END;
    START TRANSACTION READ WRITE;
    CALL holdfast_record(guarded, offered, CONNECTION_ID());
    CALL holdfast_register(token_key, is_new);
    COMMIT;
  END;
  IF @holdfast_refused IS TRUE THEN SET SESSION TRANSACTION READ WRITE; SET @holdfast_refused = FALSE; END IF;
  -- holdfast_guard can find this name without reading a table. A block does not take it, so
  -- guards refuse a block whose transaction has ended.
  DO GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40), 0);
  SET @holdfast_has_joined = TRUE;  -- blocks need not compute that name for each row
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_admit */ /*M! DO 0 */ //

-- The relay of holdfast run --fence only copies bytes, so its connections cannot join. Its control
-- connection joins, and records them. They are then ended like joined ones, and guards accept them.

-- Records a connection. To begin, record the control connection. is_last says that the records are now complete,
-- and takes the named lock @holdfast_complete. Release that before serving a connection without a record.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_admit(guarded varbinary(512), offered blob, id bigint unsigned, is_last bool) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);  -- MariaDB computes another inside CONCAT
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  CALL holdfast_record(guarded, offered, id);
  UPDATE holdfast_gate_connection SET relayed = id WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID()
    AND (id = CONNECTION_ID() OR relayed = @holdfast_newest);
  IF ROW_COUNT() = 0 AND id <> CONNECTION_ID() THEN SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the records of the relay have been replaced'; END IF;
  DO GET_LOCK(relay_key, 0), IF(is_last, GET_LOCK(CONCAT(relay_key, id), 0), 0);  -- see holdfast_find_relay
  COMMIT;
  DO RELEASE_LOCK(IFNULL(@holdfast_complete, 'holdfast none')), GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40), 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SET @holdfast_newest = id, @holdfast_complete = CONCAT(relay_key, id);
END//

-- Stands in for holdfast_admit while a backup has locked the tables, and writes nothing. Release @holdfast_complete
-- first. Then either a successor finds the records incomplete, or this finds the successor.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_admit_unrecorded(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE n decimal(19) DEFAULT SUBSTRING_INDEX(offered, '@', 1);
  DECLARE d varbinary(64) DEFAULT LEFT(SUBSTRING_INDEX(offered, '@', -1), 32);
  DECLARE announced decimal(19);
  -- A write that has waited for the backup meets its guard before the relay can make the record.
  DO GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40), 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SELECT MAX(number) INTO announced FROM holdfast_gate_intent WHERE lock_name = guarded AND domain = d AND slot = 0;
  IF announced > n THEN
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = 'ZHF15: stale token: a newer one is being armed';
  END IF;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_dismiss */ /*M! DO 0 */ //

-- Kills a connection that the relay has closed, and deletes its record. It fails until the connection is gone.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_dismiss(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE outcome varbinary(8);
  IF id <> CONNECTION_ID() THEN CALL holdfast_kill(id, outcome); END IF;
  IF outcome <> 'gone' THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: the connection has not ended'; END IF;
  DO RELEASE_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40)), RELEASE_LOCK(CONCAT(token_key, '/', id));
  DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = id;
END//

-- Deletes the records of a relay that has ended during a backup. ids lists its connections, which are gone, with commas.
-- The caller disconnects without waiting for the result, and the server finishes the call after the backup.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_sign_off(guarded varbinary(512), offered blob, its_start varbinary(32), ids blob) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE deadline datetime DEFAULT UTC_TIMESTAMP() + INTERVAL 1 DAY;
  DO GET_LOCK(CONCAT(token_key, '/leaving'), 0);  -- see holdfast_arm
  SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
  SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1;
  attempts: WHILE UTC_TIMESTAMP() < deadline DO BEGIN
    DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
    DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = its_start AND FIND_IN_SET(conn, ids);
    COMMIT;
    LEAVE attempts;
  END; END WHILE;
END//

-- The fenced block of a client both carries and joins its tokens. Carrying shows that the block is one
-- transaction, and satisfies guards. Joining fences what it does if that transaction ends early.

-- Releases the named locks of the block with this ID, or of any. Roll back next, unless holdfast_seal has succeeded.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_release(block_id varbinary(64)) SQL SECURITY INVOKER
releasing: BEGIN
  IF block_id <> @holdfast_block THEN LEAVE releasing; END IF;
  WHILE LENGTH(@holdfast_block_keys) DO
    IF RELEASE_LOCK(CONCAT(LEFT(@holdfast_block_keys, 40), @holdfast_seat)) THEN DO RELEASE_LOCK(CONCAT('holdfast seat ', @holdfast_seat)); END IF;
    SET @holdfast_block_keys = SUBSTRING(@holdfast_block_keys, 41);
  END WHILE;
  DO RELEASE_LOCK(CONCAT('holdfast block ', CONNECTION_ID()));
END//

-- Seals the block and leaves its tokens. The share locks protect the COMMIT that follows.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_finish() SQL SECURITY INVOKER
BEGIN
  DECLARE block_id varbinary(64) DEFAULT @holdfast_block;
  CALL holdfast_seal();
  IF IS_FREE_LOCK(CONCAT('holdfast block ', CONNECTION_ID())) THEN
    ROLLBACK;
    SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the block has released the named locks of the gate';
  END IF;
  DELETE s FROM holdfast_gate_step s FORCE INDEX (PRIMARY) WHERE id = block_id;
  CALL holdfast_release(NULL);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_outcome */ /*M! DO 0 */ //

-- Fails if a block that did not finish may have committed part of its work. Call it outside a transaction.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_outcome(guarded varbinary(512), offered blob, block_id varbinary(64)) SQL SECURITY INVOKER
MODIFIES SQL DATA
BEGIN
  DECLARE token_key varbinary(64) DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE partial int;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  SELECT COUNT(*) INTO partial FROM holdfast_gate_step WHERE id IN (block_id, token_key);
  IF partial THEN BEGIN
    DECLARE expired varbinary(64);
    DECLARE EXIT HANDLER FOR NOT FOUND, SQLEXCEPTION BEGIN END;
    REPEAT  -- A DELETE by age would wait for the rows of running blocks.
      SET expired = NULL;
      SELECT id INTO expired FROM holdfast_gate_step WHERE begun_at < UTC_TIMESTAMP() - INTERVAL 30 DAY LIMIT 1 FOR UPDATE SKIP LOCKED;
      DELETE FROM holdfast_gate_step WHERE id = expired;
    UNTIL expired IS NULL END REPEAT;  -- with max_error_count = 0, a missing row calls no handler
  END; END IF;
  COMMIT;
  IF partial THEN SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the transaction that carried the token had ended before the block failed'; END IF;
END//

-- Begins a block, as the first statement of a transaction. With a NULL ID, it adds a token to the running block.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_enter(guarded varbinary(512), offered blob, block_id varbinary(64)) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE writer varbinary(36) DEFAULT @holdfast_writer;
  DECLARE is_new bool;
  IF block_id IS NOT NULL THEN
    IF LENGTH(@holdfast_block_keys) THEN CALL holdfast_release(NULL); END IF;  -- an ORM has abandoned a block
    CALL holdfast_require_current();
    SET @holdfast_block = block_id;
  END IF;
  CALL holdfast_carry(guarded, offered);
  IF block_id IS NULL AND NOT writer <=> @holdfast_writer THEN  -- this transaction lacks the earlier tokens
    ROLLBACK;
    SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the transaction that carried the token has ended';
  END IF;
  CALL holdfast_register(token_key, is_new);
  SET @holdfast_block_keys = CONCAT_WS('', CONVERT(@holdfast_block_keys USING ascii), token_key);
  IF block_id IS NOT NULL THEN
    IF is_new THEN COMMIT AND CHAIN NO RELEASE; CALL holdfast_carry(guarded, offered); END IF;
    -- holdfast_finish deletes this row, so only a commit inside the block keeps it.
    INSERT INTO holdfast_gate_step VALUES (block_id, UTC_TIMESTAMP());
    DO GET_LOCK(CONCAT('holdfast block ', CONNECTION_ID()), 0);
  END IF;
END//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_insert_next AFTER INSERT ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_insert`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_insert AFTER INSERT ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_insert_next`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_update_next AFTER UPDATE ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_update`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_update AFTER UPDATE ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_update_next`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_delete_next AFTER DELETE ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_delete`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_52d6e3de4fa0dcc2_delete AFTER DELETE ON `invoice` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('invoices'));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_52d6e3de4fa0dcc2_delete_next`//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

DELIMITER ;
DELIMITER //
-- A table that cannot roll back would keep the write that its guard refuses. This check needs no
-- procedure, so it fails by naming a column that does not exist.
SET @holdfast_query = IFNULL(
  (SELECT CONCAT('DO `ZHF30: the table is ', MIN(t.engine), ', and would keep a refused write: convert it with ALTER TABLE and ENGINE=InnoDB`')
    FROM information_schema.TABLES t JOIN information_schema.ENGINES e ON e.engine = t.engine
    WHERE t.table_schema = DATABASE() AND e.transactions <> 'YES'
      AND IF(@@lower_case_table_names, CAST(LOWER(t.table_name) AS BINARY) = CAST(LOWER(CONVERT(x'6f7264657273' USING utf8mb4)) AS BINARY), CAST(t.table_name AS BINARY) = CAST(CONVERT(x'6f7264657273' USING utf8mb4) AS BINARY))),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

-- Two gates of one database would not fence the holders of each other. MySQL has no IF outside a procedure,
-- and this check must leave none behind, so it fails by naming a column that does not exist.
SET @holdfast_query = IF(
  NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate')
  AND (EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = CONCAT(DATABASE(), '_holdfast') AND table_name = 'holdfast_gate')
    OR EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = TRIM(TRAILING '_holdfast' FROM DATABASE()) AND table_name = 'holdfast_gate')),
  CONCAT('DO `ZHF30: this would be a second gate: run the script in database ',
    REPLACE(IF(RIGHT(DATABASE(), 9) = '_holdfast', TRIM(TRAILING '_holdfast' FROM DATABASE()), CONCAT(DATABASE(), '_holdfast')), '`', '``'), '`'),
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE PROCEDURE IF NOT EXISTS holdfast_inspect(revision int) SQL SECURITY INVOKER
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

CALL holdfast_inspect(5)//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_check */ /*M! DO 0 */ //

-- Refuses a server that can lose commits, or whose data can change without the locks of the gate.
-- Each transaction checks the settings. Installing and arming also make the slower, thorough checks.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_check(thorough bool) SQL SECURITY INVOKER
COMMENT 'holdfast revision 2'
BEGIN
  DECLARE why varchar(512) CHARACTER SET utf8mb4;
  DECLARE may_lose_commits bool DEFAULT FALSE;
  IF @@GLOBAL.innodb_flush_log_at_trx_commit = 2 OR @@GLOBAL.log_bin AND @@GLOBAL.sync_binlog <> 1 THEN BEGIN
    DECLARE EXIT HANDLER FOR 1142, 1146 BEGIN END;  -- An operator accepts the risk by creating this table.
    SELECT COUNT(*) = 0 INTO may_lose_commits FROM holdfast_accept_lost_commits WHERE FALSE;
  END; END IF;
  IF CONCAT(@@GLOBAL.read_only) NOT IN ('0', 'OFF') THEN
    SET why = 'the server is read-only: connect to the primary';
  ELSEIF @@GLOBAL.innodb_flush_log_at_trx_commit = 0 THEN
    SET why = 'a power failure can lose commits and marks: set innodb_flush_log_at_trx_commit to 1';
  ELSEIF @@GLOBAL.innodb_flush_log_at_trx_commit = 2 AND NOT may_lose_commits THEN
    SET why = 'a power failure can lose marks: set innodb_flush_log_at_trx_commit to 1, or create table holdfast_accept_lost_commits';
  ELSEIF @@GLOBAL.log_bin AND @@GLOBAL.sync_binlog <> 1 AND NOT may_lose_commits THEN
    SET why = 'a power failure can lose marks: set sync_binlog to 1, or create table holdfast_accept_lost_commits';
  ELSEIF @@GLOBAL.log_bin AND @@SESSION.binlog_format = 'STATEMENT' THEN
    SET why = 'binlog_format is STATEMENT, which cannot replicate the gate: set it to ROW';
  ELSEIF thorough THEN
    SET @holdfast_cluster = 0, @holdfast_replica = 0;
    -- A procedure cannot name a variable or table that its server lacks, and listing all variables is slow.
    SET @holdfast_query = CONCAT('SET @holdfast_cluster = @@GLOBAL.', IF(LOCATE('MariaDB', VERSION()), 'wsrep_on', 'wsrep_provider <> ''none'''));
    BEGIN
      DECLARE EXIT HANDLER FOR 1193 BEGIN END;  -- no such variable
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
    END;
    SET @holdfast_query = IF(LOCATE('MariaDB', VERSION()),
      'SELECT COUNT(*) INTO @holdfast_replica FROM information_schema.GLOBAL_STATUS WHERE variable_name = ''SLAVES_RUNNING'' AND variable_value <> ''0''',
      'SET @holdfast_cluster = @holdfast_cluster OR NOT @@GLOBAL.group_replication_single_primary_mode');
    BEGIN
      DECLARE EXIT HANDLER FOR 1193 BEGIN END;
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
    END;
    IF NOT LOCATE('MariaDB', VERSION()) THEN
      BEGIN
        -- A user who may not read this table can recognize a replica only by read_only.
        DECLARE EXIT HANDLER FOR 1142 BEGIN END;
        SELECT COUNT(*) INTO @holdfast_replica FROM performance_schema.replication_applier_status
          WHERE service_state = 'ON' AND LOCATE('group_replication_', channel_name) <> 1;
      END;
    END IF;
    IF @holdfast_cluster THEN
      SET why = 'row locks do not span the nodes of Galera or multi-primary Group Replication: use a single primary';
    ELSEIF @holdfast_replica THEN
      SET why = 'the server replicates from another, whose writes bypass this gate: connect to the primary';
    END IF;
  END IF;
  IF why IS NOT NULL THEN
    SET why = LEFT(CONCAT('ZHF30: ', why), 128);
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why;
  END IF;
END//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

CALL holdfast_check(TRUE)//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_inspect */ /*M! DO 0 */ //

-- Stops an install script that would downgrade the gate. If tables are missing, it lets an older release repair
-- the gate, as holdfast run must after a fresh migration. Every release calls it, so its arguments cannot change.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_inspect(revision int) SQL SECURITY INVOKER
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

-- A relay cannot record its connections while the tables of the gate are locked or gone. If it then dies, their
-- statements run on. A row without began_by is evidence of that, for one lock or, with an empty name, for all.
-- holdfast_find_suspect replaces it with a row for each connection that may be running such a statement.
-- began_by is the Unix time by which that statement had begun, and later counts those that have followed it.
CREATE TABLE IF NOT EXISTS holdfast_suspect (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, started varbinary(32), noted_at datetime(6),
  began_by bigint, later int NOT NULL DEFAULT 0, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- A fresh migration drops all tables, but no procedures. Note that now, because the next statements hide it.
SET @holdfast_query = IF(
  EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_admit')
  AND NOT EXISTS (SELECT 1 FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection'),
  'INSERT IGNORE INTO holdfast_suspect (lock_name, conn) VALUES (SPACE(0), CONNECTION_ID())',
  'DO 0')//

PREPARE holdfast_query FROM @holdfast_query//

EXECUTE holdfast_query//

DEALLOCATE PREPARE holdfast_query//

-- The tables of the MariaDB gate. Lock names are compared byte for byte. A row of
-- holdfast_gate_step records the outcome of a session's last guarded transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate (
	lock_name varbinary(512) NOT NULL PRIMARY KEY,
	active varbinary(64) NOT NULL
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_mark (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	raised_at datetime(6) NOT NULL,
	raised_by varbinary(512) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_intent (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB//

CREATE TABLE IF NOT EXISTS holdfast_gate_step (
	id varbinary(64) NOT NULL PRIMARY KEY,
	begun_at datetime NOT NULL,
	KEY begun_at (begun_at)
) ENGINE=InnoDB//

-- A fenced transaction writes its row first, so an uncommitted row identifies an open transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate_writer (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, step varbinary(36) NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- The server cannot list named locks, so their names end with a seat number. This table has every
-- number that a joined connection has used, and grows only with the peak number of them.
CREATE TABLE IF NOT EXISTS holdfast_gate_seat (seat int unsigned NOT NULL PRIMARY KEY) ENGINE=InnoDB//

-- The connections that have joined a token, or that a relay serves. Unlike a named lock, a row survives a
-- reset of its connection. IDs are used again after a restart, so started identifies the start of the server.
-- relayed is set if a relay has made the record. For its control connection, it is the newest ID.
CREATE TABLE IF NOT EXISTS holdfast_gate_connection (
  lock_name varbinary(512) NOT NULL, started varbinary(32) NOT NULL, conn bigint unsigned NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, relayed bigint unsigned, PRIMARY KEY (lock_name, started, conn)
) ENGINE=InnoDB//

-- Judges a token in the order of fence.Judge, and returns its number and domain. The share locks
-- keep the mark from rising until the transaction ends. All safety rests on them.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_judge(guarded blob, offered blob, writing bool, OUT n decimal(19), OUT d blob) SQL SECURITY INVOKER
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_carry */ /*M! DO 0 */ //

-- Fences the open transaction with an armed token. Call it first, with autocommit off.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_carry(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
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
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_seal() SQL SECURITY INVOKER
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_guard */ /*M! DO 0 */ //

-- The triggers of a guarded table call this for each row.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_guard(guarded varbinary(512)) SQL SECURITY INVOKER
READS SQL DATA
COMMENT 'holdfast revision 4'
guarding: BEGIN
  DECLARE n, seen bigint unsigned;
  DECLARE d varbinary(64);
  DECLARE is_carried bool DEFAULT (LOCATE(CONCAT(x'00', guarded, x'00'), @holdfast_carried) AND @holdfast_writer IS NOT NULL) IS TRUE;
  -- With max_error_count = 0, a SELECT INTO that finds no row calls no handler. So only NULL shows a missing row.
  DECLARE CONTINUE HANDLER FOR NOT FOUND BEGIN END;
  -- A plain read would start the snapshot of the job. A locking read of a missing row would block other locks.
  IF (@holdfast_has_joined IS TRUE OR NOT is_carried) AND IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40)) THEN  -- so the rows exist
    -- The share locks protect the write until its commit, even if the connection releases its named locks.
    SELECT domain, number INTO d, n FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)
      WHERE lock_name = guarded AND domain = active AND slot = 0 LOCK IN SHARE MODE;
    IF n IS NOT NULL THEN
      IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), IFNULL(@holdfast_seat, 0))) = CONNECTION_ID() THEN LEAVE guarding; END IF;
      IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), '/', CONNECTION_ID())) THEN LEAVE guarding; END IF;  -- see holdfast_admit
    END IF;
    SET d = NULL, n = NULL;
  END IF;
  IF is_carried THEN
    SELECT domain, number INTO d, n FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = CONNECTION_ID() AND step = @holdfast_writer LOCK IN SHARE MODE;
  ELSE  -- no token, or one that an older holdfast_carry has added
    SELECT domain, number INTO d, n FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = CONNECTION_ID() AND step = @holdfast_writer;
  END IF;
  IF n IS NOT NULL THEN
    SELECT number INTO seen FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)  -- again, in case of an implicit commit
      WHERE lock_name = guarded AND active = d AND domain = d AND slot = 0 AND number = n LOCK IN SHARE MODE;
  END IF;
  IF seen IS NULL THEN
    SIGNAL SQLSTATE 'ZHF10' SET MESSAGE_TEXT = 'ZHF10: this transaction carries no current token for the row';
  END IF;
END//

-- Refuses a column for a lock template if its values are not text, because no lock could match them.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_check_column(guarded_table varchar(64) CHARACTER SET utf8mb4, name varchar(64) CHARACTER SET utf8mb4) SQL SECURITY INVOKER
BEGIN
  DECLARE why varchar(128) CHARACTER SET utf8mb4 DEFAULT CONCAT('ZHF30: column ', LEFT(name, 30), ' is binary: use a generated text column in the template, such as its HEX');
  IF EXISTS (SELECT 1 FROM information_schema.COLUMNS WHERE table_schema = TRIM(TRAILING '_holdfast' FROM DATABASE()) AND CAST(table_name AS BINARY) = CAST(guarded_table AS BINARY)
      AND CAST(LOWER(column_name) AS BINARY) = CAST(LOWER(name) AS BINARY)
      -- Applications also keep text in varbinary, to compare it exactly. 16 bytes are a UUID.
      AND (data_type IN ('binary', 'bit', 'geometry', 'point') OR column_type = 'varbinary(16)')) THEN
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why;
  END IF;
END//

-- Sets @holdfast_started, which identifies this start of this server.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_identify() SQL SECURITY INVOKER
BEGIN
  IF @holdfast_started IS NULL THEN
    -- The server computes Uptime from the time of the statement, so the difference is exact.
    SET @holdfast_query = CONCAT('SELECT LEFT(SHA2(CONCAT_WS(''/'', HEX(@@hostname), @@port, FLOOR(UNIX_TIMESTAMP() - variable_value)), 256), 32)',
      ' INTO @holdfast_started FROM ', IF(LOCATE('MariaDB', VERSION()), 'information', 'performance'), '_schema.global_status WHERE variable_name = ''Uptime''');
    PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
  END IF;
END//

-- Kills a connection. outcome is gone, ending, denied or spared. Only KILL can tell that a connection
-- is gone, because the process list hides other users and unfinished logins.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_kill(victim bigint unsigned, OUT outcome varbinary(8)) SQL SECURITY INVOKER
BEGIN
  DECLARE activity, its_database varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci;
  DECLARE is_repair, may_write bool;
  DECLARE EXIT HANDLER FOR 1095 SET outcome = 'denied';
  DECLARE EXIT HANDLER FOR 1094 BEGIN
    SET outcome = 'gone';
    -- MySQL denies that a connection exists while it still rolls back, and its rows are still locked.
    IF @@performance_schema AND NOT LOCATE('MariaDB', VERSION()) THEN
      -- A stored statement would keep the first result of this function.
      SET @holdfast_query = CONCAT('SET @holdfast_thread = PS_THREAD_ID(', victim, ')');
      PREPARE holdfast_query FROM @holdfast_query; EXECUTE holdfast_query; DEALLOCATE PREPARE holdfast_query;
      SET outcome = IF(@holdfast_thread IS NULL, 'gone', 'ending');
    END IF;
  END;
  -- MyISAM, Aria and MEMORY cannot roll back, and a killed OPTIMIZE or REPAIR leaves the table crashed.
  -- The server does not show which tables a statement uses, so any that is not blocked may use these.
  -- MariaDB shows Busy when it cannot look at a connection just now, which may then be doing anything.
  SELECT MAX(IF(command = 'Busy', 'unknown', IFNULL(state, ''))), MAX(db) INTO activity, its_database FROM information_schema.PROCESSLIST
    WHERE id = victim AND command IN ('Query', 'Execute', 'Bulk_execute', 'Busy');
  SET is_repair = activity REGEXP '^unknown|repair|sorting index|saving state',
    may_write = activity NOT REGEXP '^(waiting for .*lock|sending to client|writing to net)';
  IF may_write AND NOT is_repair THEN
    SELECT COUNT(*) > 0 INTO may_write FROM information_schema.TABLES
      WHERE table_schema = IFNULL(its_database, DATABASE()) AND table_type <> 'SYSTEM VIEW' AND engine IN ('MyISAM', 'Aria', 'MEMORY', 'MRG_MyISAM', 'ARCHIVE', 'CSV');
  END IF;
  IF may_write THEN SET outcome = 'spared';
  ELSE
    KILL CONNECTION victim;
    SET outcome = 'ending';
  END IF;
END//

-- Finds a relay that serves connections without a record, because the tables of the gate were locked or
-- replaced. A relay whose records are complete holds a named lock with the ID of its newest one.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_relay(guarded varbinary(512), d varbinary(64), n decimal(19), OUT relay bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  SELECT IF(COUNT(*), NULL, IS_USED_LOCK(relay_key)) INTO relay FROM holdfast_gate_connection
    WHERE lock_name = guarded AND started = @holdfast_started AND conn = IS_USED_LOCK(relay_key) AND IS_USED_LOCK(CONCAT(relay_key, relayed));
  IF IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), '/', IFNULL(relay, 0))) THEN SET relay = NULL; END IF;  -- it serves this very token
END//

-- Deletes the records of older tokens than n of domain d whose connections are gone. alive is a connection that
-- is not. Call it while the row of the gate is locked, and roll back unless alive is NULL.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_sweep(guarded varbinary(512), d varbinary(64), n decimal(19), OUT alive bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE its_start varbinary(32);
  DECLARE victim bigint unsigned;
  DECLARE outcome varbinary(8);
  DECLARE older CURSOR FOR SELECT started, conn FROM holdfast_gate_connection WHERE lock_name = guarded AND (domain <> d OR number < n);
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  CALL holdfast_identify();
  CALL holdfast_find_relay(guarded, d, n, alive);
  OPEN older;
  WHILE alive IS NULL DO
    FETCH older INTO its_start, victim;
    SET outcome = 'gone';
    IF its_start = @holdfast_started AND victim <> CONNECTION_ID() THEN
      -- A connection that can be seen has time to finish, until holdfast_evict.
      IF EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE id = victim) THEN SET outcome = 'spared';
      ELSE CALL holdfast_kill(victim, outcome);
      END IF;
    END IF;
    IF outcome = 'gone' THEN DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = its_start AND conn = victim;
    ELSE SET alive = victim;
    END IF;
  END WHILE;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_evict */ /*M! DO 0 */ //

-- Kills the connections that have joined a token below n, or have an open transaction with one.
-- blocker is one that has not ended. @holdfast_obstacle says why, and is an outcome of holdfast_kill, or relay.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_evict(guarded varbinary(512), d varbinary(64), n decimal(19), INOUT blocker bigint unsigned) SQL SECURITY INVOKER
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
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40);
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

/*!80029 DROP PROCEDURE IF EXISTS holdfast_move */ /*M! DO 0 */ //

-- Makes d the active domain and offered its mark, if the record is still the one that the caller
-- judged. Marks only rise, so their sum shows every change.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_move(guarded varbinary(512), former varbinary(64), total decimal(65), d varbinary(64), n decimal(19), offered blob)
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
    SELECT MAX(IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, former, seen), 256), 40), seat))) INTO joined FROM holdfast_gate_seat;
    IF joined IS NULL THEN CALL holdfast_sweep(guarded, d, n, joined); END IF;
    IF joined IS NULL THEN LEAVE draining; END IF;
    IF UTC_TIMESTAMP(6) > deadline THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: a connection has joined an older token'; END IF;
    DO SLEEP(0.005);
  END LOOP;
  INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
  UPDATE holdfast_gate SET active = d WHERE lock_name = guarded;
  COMMIT;
  SET innodb_lock_wait_timeout = saved;
END//

-- Records the connections that a relay has served during a backup, because it may be paused now. Call it after
-- announcing a newer token, so that the relay serves no further ones, and then commit.
--
-- The relay holds a named lock for each connection, but the server cannot list named locks. So the relay also holds
-- one for each prefix of 0, 8, 16 and 24 bits of their IDs, and this procedure searches that tree.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_adopt(guarded varbinary(512)) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE d varbinary(64);
  DECLARE n, relay, id, open_bits bigint unsigned;
  DECLARE relays CURSOR FOR SELECT conn, domain, number FROM holdfast_gate_connection
    WHERE lock_name = guarded AND started = @holdfast_started AND relayed <> 0 AND IS_USED_LOCK(CONCAT('holdfast ids ', conn, '/32/0'));
  DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
  OPEN relays;
  LOOP
    FETCH relays INTO relay, d, n;
    -- This waits for a holdfast_admit that began before the announcement.
    SELECT COUNT(*) INTO id FROM holdfast_gate WHERE lock_name = guarded FOR UPDATE;
    SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
    SET id = 0, open_bits = 24;
    WHILE open_bits < 32 DO
      IF open_bits > 0 AND IS_USED_LOCK(CONCAT('holdfast ids ', relay, '/', open_bits, '/', id >> open_bits)) THEN
        SET open_bits = open_bits - 8;
      ELSE
        IF open_bits = 0 AND IS_USED_LOCK(CONCAT(token_key, '/', id)) THEN
          INSERT IGNORE INTO holdfast_gate_connection VALUES (guarded, @holdfast_started, id, d, n, id);
        END IF;
        SET id = id + (1 << open_bits);
        WHILE MOD(id >> open_bits, 256) = 0 DO
          SET open_bits = open_bits + 8;
        END WHILE;
      END IF;
    END WHILE;
    -- While its tree is complete, the relay holds the named lock that holdfast_find_relay expects for the ID 0.
    UPDATE holdfast_gate_connection SET relayed = 0
      WHERE lock_name = guarded AND started = @holdfast_started AND conn = relay AND IS_FREE_LOCK(CONCAT(relay_key, relayed));
  END LOOP;
END//

-- A dead relay may have served a connection without a record, while a backup had locked the tables. Its successor
-- must then wait for statements that could be those of any client. A relay spares it that wait with a promise: before
-- it serves such a connection, it starts holdfast_leave_evidence, which the server finishes even if the relay dies.
--
-- Each relay of a token has a row for this in holdfast_gate_connection, written before it serves anything. Its column
-- relayed is NULL for a promise, 1 for evidence, and 0 if the relay cannot promise. Its column started is not that of
-- any server, so every release deletes the row together with the records, and kills nothing for it. That value also
-- depends on when the table was created, because a restore brings back a promise without the newer records.

-- Runs on a connection of its own, for as long as the backup takes. The relay serves the connection only after it has
-- seen the named lock, which proves that the call has begun, and after it has then used its control connection.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_leave_evidence(guarded varbinary(512), promise varbinary(32), id bigint unsigned) SQL SECURITY INVOKER
leaving: BEGIN
  IF guarded IS NULL THEN LEAVE leaving; END IF;  -- the relay tests its right to call this
  IF GET_LOCK(CONCAT('holdfast evidence ', id), 0) IS NOT TRUE THEN
    SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: an earlier call has not ended';
  END IF;
  SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
  SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1;
  attempts: LOOP BEGIN
    DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
    UPDATE holdfast_gate_connection SET relayed = 1 WHERE lock_name = guarded AND started = promise AND conn = id;
    COMMIT;
    LEAVE attempts;
  END; END LOOP;
  DO RELEASE_LOCK(CONCAT('holdfast evidence ', id));
END//

-- Says whether the records of the dead relays of the token seen are complete, are missing a connection, or have
-- evidence pending. The verdict is NULL without a promise, as after a relay of release 0.8.0.
--
-- Call it at READ COMMITTED, after finding that no connection has joined that token. The order of the three checks is
-- the proof. The control connections are gone, so each call for a served connection has taken its named lock. If that
-- lock is free afterwards, the call has committed, and the last query sees its evidence. Only a relay that has since
-- recorded all its connections removes that.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_read_promise(guarded varbinary(512), d varbinary(64), seen decimal(19), OUT verdict varbinary(8)) SQL SECURITY INVOKER
BEGIN
  DECLARE promise varbinary(32);
  DECLARE pending int;
  SELECT MAX(CONCAT('promise ', LEFT(SHA2(CONCAT(@holdfast_started, FLOOR(UNIX_TIMESTAMP(create_time))), 256), 24))) INTO promise
    FROM information_schema.TABLES WHERE table_schema = DATABASE() AND table_name = 'holdfast_gate_connection';
  SELECT COUNT(IS_USED_LOCK(CONCAT('holdfast evidence ', conn))) INTO pending
    FROM holdfast_gate_connection WHERE lock_name = guarded AND started = promise;
  SELECT CASE
      WHEN pending THEN 'pending'
      WHEN MAX(started = promise AND relayed = 1) THEN 'missing'
      WHEN MAX(started = promise) AND MIN(domain = d AND number = seen AND (started = @holdfast_started OR started = promise AND relayed IS NULL)) THEN 'complete'
    END INTO verdict
    FROM holdfast_gate_connection WHERE lock_name = guarded AND (started = @holdfast_started OR LEFT(started, 8) = 'promise ');
END//

-- The copy of holdfast_find_suspect that holdfast_arm calls.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_suspect_copy(guarded varbinary(512), d varbinary(64), n decimal(19), dead_relay bigint unsigned, OUT suspect bigint unsigned)
SQL SECURITY INVOKER
finding: BEGIN
  DECLARE application varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT TRIM(TRAILING '_holdfast' FROM DATABASE());
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE affected, holder, its_user varbinary(512);
  DECLARE noted, busy_id, began, newer_than bigint;
  DECLARE writers mediumblob DEFAULT '';
  DECLARE has_procedures, is_here, is_of_holder bool;
  -- The server does not say whether a statement writes, so all may. But one that is delivering rows, as a dump
  -- mostly is, has a client that lives or else fails. MariaDB shows Busy when it cannot look at a connection just now.
  DECLARE busy CURSOR FOR SELECT id, UNIX_TIMESTAMP() - time, db IS NULL OR db = application, user
    FROM information_schema.PROCESSLIST
    WHERE command IN ('Query', 'Execute', 'Bulk_execute', 'Busy') AND id <> CONNECTION_ID() AND user <> 'system user'
      AND IFNULL(state, '') NOT IN ('Sending to client', 'Writing to net');

  SELECT COUNT(*), MIN(IF(began_by IS NULL, lock_name, NULL)) INTO noted, affected
    FROM holdfast_suspect FORCE INDEX (PRIMARY) WHERE lock_name IN (guarded, '') FOR UPDATE;
  IF affected IS NOT NULL THEN
    SET newer_than = 0;
  ELSEIF dead_relay IS NOT NULL THEN
    SET affected = guarded, newer_than = dead_relay;
  ELSEIF noted = 0 THEN
    LEAVE finding;
  END IF;

  CALL holdfast_identify();
  -- IDs are used again after a restart.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND (started <> @holdfast_started OR began_by IS NULL AND newer_than = 0);
  SELECT COUNT(*) > 0 INTO has_procedures
    FROM information_schema.ROUTINES WHERE routine_schema = application AND routine_type = 'PROCEDURE' AND LEFT(routine_name, 9) <> 'holdfast_';
  SELECT MAX(SUBSTRING_INDEX(raised_by, '@', 1)) INTO holder FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;

  OPEN busy;
  BEGIN
    DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
    LOOP
      FETCH busy INTO busy_id, began, is_here, its_user;
      SET writers = CONCAT(writers, ',', busy_id);
      -- If the tables were dropped or restored, the mark may not name the holder. Most successors have its user.
      SET is_of_holder = its_user = holder OR newer_than = 0 AND its_user = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY);
      -- A procedure runs in its own database. Only evidence justifies waiting for statements in others.
      IF busy_id > newer_than AND (is_here OR is_of_holder AND (newer_than = 0 OR @holdfast_has_evidence)) THEN
        REPLACE INTO holdfast_suspect VALUES (affected, busy_id, @holdfast_started, UTC_TIMESTAMP(6), UNIX_TIMESTAMP(), 0);
      END IF;
      -- The process list counts whole seconds, so began can be one too high.
      UPDATE holdfast_suspect SET began_by = UNIX_TIMESTAMP(), later = later + 1
        WHERE lock_name IN (guarded, '') AND conn = busy_id AND began > began_by + 1;
      IF NOT is_here AND NOT has_procedures THEN
        SELECT COUNT(*) > 0 INTO has_procedures FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND conn = busy_id;
      END IF;
    END LOOP;
  END;

  -- A client that never pauses must not keep the successor waiting. But the next statement of a batch can
  -- still begin after its client has died, and so can many in a procedure, which looks the same from here.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND began_by IS NOT NULL
    AND (NOT FIND_IN_SET(conn, writers) OR later > IF(has_procedures, 10, 1));

  -- A relay that repairs the gate after its own command knows its connections, and has ended them.
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
  IF IS_USED_LOCK(CONCAT(token_key, '/', IFNULL(IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), 0))) THEN
    LEAVE finding;
  END IF;
  SELECT MIN(s.conn) INTO suspect FROM holdfast_suspect s WHERE s.lock_name IN (guarded, '')
    AND NOT EXISTS (SELECT 1 FROM holdfast_gate_mark m WHERE m.lock_name = guarded AND m.raised_at > s.noted_at);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_raise */ /*M! DO 0 */ //

-- Raises the mark inside the open transaction, for tests that roll everything back. It evicts
-- nobody. holdfast_arm does not call it, because its callers may lack that grant.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_raise(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE n, seen, joined decimal(20);
  DECLARE d varbinary(64);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  INSERT INTO holdfast_gate VALUES (guarded, d) ON DUPLICATE KEY UPDATE active = IF(active = '', d, active);
  CALL holdfast_judge(guarded, offered, FALSE, n, d);
  SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0 FOR UPDATE;
  IF seen < n THEN
    SELECT MAX(IS_USED_LOCK(CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40), seat))) INTO joined FROM holdfast_gate_seat;
    IF joined IS NULL THEN CALL holdfast_sweep(guarded, d, n, joined); END IF;
    IF joined THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: a connection has joined an older token'; END IF;
    INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
  END IF;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_arm */ /*M! DO 0 */ //

-- Raises the mark, in one commit if no older token is in use. Otherwise it announces the token, so that
-- older ones cannot be used again, waits one second, and then kills their connections. It gives up after
-- about three seconds. The message ends with "try again" if the obstacle will go away by itself.
-- Released clients rely on that ending, and on one error code for all obstacles.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_arm(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
MODIFIES SQL DATA
COMMENT 'holdfast revision 5'
arming: BEGIN
  DECLARE n, seen, joined, blocker decimal(20);
  DECLARE relay, dead_relay, suspect bigint unsigned;
  DECLARE d, predecessor varbinary(512);
  DECLARE verdict varbinary(8);
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE why varchar(256) CHARACTER SET utf8mb4;
  DECLARE contended, is_locked, has_evicted, may_not_evict bool DEFAULT FALSE;
  DECLARE pause decimal(4, 3) DEFAULT 0.002;
  DECLARE row_wait, table_wait bigint;
  DECLARE evict_at, deadline datetime(6);
  IF guarded IS NULL AND offered = 'probe' THEN  -- see holdfast_require_current
    SET @holdfast_reads_promises = TRUE;
    LEAVE arming;
  END IF;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: arm before the transaction';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;  -- fails inside a transaction, and leaves it open
  END;
  IF @holdfast_refused IS TRUE THEN SET SESSION TRANSACTION READ WRITE; SET @holdfast_refused = FALSE; END IF;  -- see holdfast_join
  START TRANSACTION;
  BEGIN
    DECLARE CONTINUE HANDLER FOR 1318 BEGIN END;  -- wrong number of arguments
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      -- Programs that installed holdfast_commit themselves need no other procedure, and never had these checks.
      IF NOT EXISTS (SELECT 1 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_commit' AND routine_comment = '') THEN
        ROLLBACK;
        RESIGNAL;
      END IF;
    END;
    -- These calls only show that the procedures exist, much faster than information_schema does.
    CALL holdfast_carry(); CALL holdfast_evict(); CALL holdfast_seal(NULL);
    CALL holdfast_check(TRUE);
    IF LENGTH(@holdfast_block_keys) THEN CALL holdfast_release(NULL); END IF;  -- an ORM has abandoned a block
  END;
  SET row_wait = @@innodb_lock_wait_timeout, table_wait = @@lock_wait_timeout,
    evict_at = UTC_TIMESTAMP(6) + INTERVAL 1 SECOND, deadline = evict_at + INTERVAL 2 SECOND;
  SET innodb_lock_wait_timeout = 1, lock_wait_timeout = 1;
  attempts: LOOP BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; SET innodb_lock_wait_timeout = row_wait, lock_wait_timeout = table_wait; RESIGNAL; END;
    attempt: BEGIN
      DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
      SET dead_relay = NULL, suspect = NULL, verdict = NULL;
      CALL holdfast_judge(guarded, offered, FALSE, n, d);
      -- holdfast_judge has not locked a mark that appeared just now, and seen must stay true until the mark is stored.
      SELECT IFNULL(MAX(number), 0), MAX(raised_by) INTO seen, predecessor FROM holdfast_gate_mark
        WHERE lock_name = guarded AND domain = d AND slot = 0 LOCK IN SHARE MODE;
      -- The first arming of a lock finds no row to lock, so another may have overtaken it.
      IF seen >= n THEN CALL holdfast_judge(guarded, offered, FALSE, n, d);
      ELSEIF contended THEN
        INSERT INTO holdfast_gate_intent VALUES (guarded, d, 0, n, offered)
          ON DUPLICATE KEY UPDATE token = IF(n > number, offered, token), number = GREATEST(number, n);
        COMMIT AND CHAIN;
        -- A relay admits nothing after that announcement. If its records are complete now, its end is no evidence of missing ones.
        IF IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)) THEN
          CALL holdfast_identify();
          BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 BEGIN END;  -- grants on single procedures may lack this one
            CALL holdfast_adopt(guarded);
            COMMIT AND CHAIN;
          END;
          CALL holdfast_find_relay(guarded, d, n, relay);
          SET @holdfast_complete_for = IF(relay IS NULL AND IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), offered, NULL);
        END IF;
      ELSE
        SELECT COUNT(*) INTO is_locked FROM holdfast_gate WHERE lock_name = guarded AND active = d FOR UPDATE SKIP LOCKED;
        IF seen > 0 AND NOT is_locked THEN LEAVE attempt; END IF;
      END IF;
      IF seen < n AND (contended OR seen = 0) THEN  -- no lock has kept the verdict valid
        INSERT INTO holdfast_gate VALUES (guarded, d) ON DUPLICATE KEY UPDATE active = IF(active = '', d, active);  -- waits for the writers
        CALL holdfast_judge(guarded, offered, FALSE, n, d);
        SELECT IFNULL(MAX(number), 0) INTO seen FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;
      END IF;
      IF seen < n THEN  -- Nobody can join while the row of the gate is locked.
        SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, seen), 256), 40);
        SELECT MAX(IS_USED_LOCK(CONCAT(token_key, seat))) INTO joined FROM holdfast_gate_seat;
        IF joined = CONNECTION_ID() THEN
          SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = 'ZHF30: this connection has joined an older token of the lock: leave it before arming';
        ELSEIF joined IS NULL AND (IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)) OR EXISTS (SELECT 1 FROM holdfast_gate_connection WHERE lock_name = guarded)) THEN
          -- holdfast_sign_off is about to delete records that would look like those of a dead relay.
          IF IS_USED_LOCK(CONCAT(token_key, '/leaving')) THEN LEAVE attempt; END IF;
          CALL holdfast_identify();
          SELECT MIN(conn) INTO dead_relay FROM holdfast_gate_connection
            WHERE lock_name = guarded AND started = @holdfast_started AND relayed IS NOT NULL AND NOT @holdfast_complete_for <=> offered;
          IF dead_relay THEN BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 BEGIN END;  -- without a verdict, assume that records are missing
            CALL holdfast_read_promise(guarded, d, seen, verdict);
          END; END IF;
          IF verdict = 'pending' THEN LEAVE attempt; END IF;
          IF verdict = 'complete' THEN SET dead_relay = NULL; END IF;
          CALL holdfast_sweep(guarded, d, n, joined);
        END IF;
        IF joined THEN LEAVE attempt; END IF;
        BEGIN
          -- An older dump lacks these objects, and so do grants on single ones.
          DECLARE EXIT HANDLER FOR 1142, 1146, 1305, 1370 BEGIN END;
          IF dead_relay OR EXISTS (SELECT 1 FROM holdfast_suspect WHERE lock_name IN (guarded, '')) THEN BEGIN
            DECLARE EXIT HANDLER FOR 1305, 1370 CALL holdfast_find_suspect(guarded, d, n, dead_relay, suspect);
            SET @holdfast_has_evidence = verdict <=> 'missing';
            CALL holdfast_find_suspect_copy(guarded, d, n, dead_relay, suspect);
          END; END IF;
        END;
        IF suspect THEN
          COMMIT;  -- so that the next attempt does not wait for newer statements
          LEAVE attempt;
        END IF;
        INSERT INTO holdfast_gate_mark VALUES (guarded, d, 0, n, offered, UTC_TIMESTAMP(6), USER())
    ON DUPLICATE KEY UPDATE number = n, token = offered, raised_at = UTC_TIMESTAMP(6), raised_by = USER();
        DELETE w FROM holdfast_gate_writer w FORCE INDEX (PRIMARY) WHERE lock_name = guarded;
      END IF;
      COMMIT;
      LEAVE attempts;
    END;
    ROLLBACK;
    IF UTC_TIMESTAMP(6) > deadline AND (has_evicted OR (seen < n) IS NOT TRUE) THEN
      SET why = LEFT(CONCAT('55P03: ', CASE
        WHEN suspect THEN CONCAT('an older transaction has not ended: connection ', suspect, ' may be left from an earlier holdfast run: try again')
        WHEN may_not_evict THEN 'an older transaction has not ended: ending it needs EXECUTE on holdfast_evict'
        WHEN blocker IS NULL THEN 'a backup or another session has locked the tables of the gate: try again'
        ELSE CONCAT('an older transaction has not ended: connection ', blocker, CASE
          WHEN @holdfast_obstacle = 'spared' THEN ' is running a statement that may not roll back: try again'
          WHEN @holdfast_obstacle = 'relay' THEN ' is a relay (end its holdfast run, do not KILL it): try again'
          WHEN NOT @holdfast_denied THEN ' was killed and is rolling back: try again'
          WHEN SUBSTRING_INDEX(predecessor, '@', 1) = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY) THEN ' is running as another definer or user, or logging in: try again'
          ELSE CONCAT(' (ending it needs the same user or CONNECTION', IF(LOCATE('MariaDB', VERSION()), ' ', '_'), 'ADMIN)')
        END)
      END), 128);
      SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = why;
    END IF;
    IF seen < n AND UTC_TIMESTAMP(6) >= evict_at THEN BEGIN
      DECLARE EXIT HANDLER FOR 1370 SET may_not_evict = TRUE;
      DECLARE EXIT HANDLER FOR 1205 ROLLBACK;
      SET has_evicted = TRUE, evict_at = UTC_TIMESTAMP(6) + INTERVAL 500000 MICROSECOND;
      CALL holdfast_evict(guarded, d, n, blocker);
    END; ELSEIF contended THEN
      DO SLEEP(pause);
      SET pause = LEAST(2 * pause, 0.05);
    END IF;
    SET contended = TRUE;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  END; END LOOP;
  SET innodb_lock_wait_timeout = row_wait, lock_wait_timeout = table_wait;
END//

-- Finds a connection whose statement a dead relay may have left without a record. It may be that of any other
-- client, so the caller only waits for it. Call it while the row of the gate is locked, and then commit.
-- dead_relay is the lowest ID that such a relay has recorded, or NULL. @holdfast_has_evidence says that it has left some.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_find_suspect(guarded varbinary(512), d varbinary(64), n decimal(19), dead_relay bigint unsigned, OUT suspect bigint unsigned)
SQL SECURITY INVOKER
finding: BEGIN
  DECLARE application varchar(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT TRIM(TRAILING '_holdfast' FROM DATABASE());
  DECLARE token_key varchar(64) CHARACTER SET ascii;
  DECLARE affected, holder, its_user varbinary(512);
  DECLARE noted, busy_id, began, newer_than bigint;
  DECLARE writers mediumblob DEFAULT '';
  DECLARE has_procedures, is_here, is_of_holder bool;
  -- The server does not say whether a statement writes, so all may. But one that is delivering rows, as a dump
  -- mostly is, has a client that lives or else fails. MariaDB shows Busy when it cannot look at a connection just now.
  DECLARE busy CURSOR FOR SELECT id, UNIX_TIMESTAMP() - time, db IS NULL OR db = application, user
    FROM information_schema.PROCESSLIST
    WHERE command IN ('Query', 'Execute', 'Bulk_execute', 'Busy') AND id <> CONNECTION_ID() AND user <> 'system user'
      AND IFNULL(state, '') NOT IN ('Sending to client', 'Writing to net');

  SELECT COUNT(*), MIN(IF(began_by IS NULL, lock_name, NULL)) INTO noted, affected
    FROM holdfast_suspect FORCE INDEX (PRIMARY) WHERE lock_name IN (guarded, '') FOR UPDATE;
  IF affected IS NOT NULL THEN
    SET newer_than = 0;
  ELSEIF dead_relay IS NOT NULL THEN
    SET affected = guarded, newer_than = dead_relay;
  ELSEIF noted = 0 THEN
    LEAVE finding;
  END IF;

  CALL holdfast_identify();
  -- IDs are used again after a restart.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND (started <> @holdfast_started OR began_by IS NULL AND newer_than = 0);
  SELECT COUNT(*) > 0 INTO has_procedures
    FROM information_schema.ROUTINES WHERE routine_schema = application AND routine_type = 'PROCEDURE' AND LEFT(routine_name, 9) <> 'holdfast_';
  SELECT MAX(SUBSTRING_INDEX(raised_by, '@', 1)) INTO holder FROM holdfast_gate_mark WHERE lock_name = guarded AND domain = d AND slot = 0;

  OPEN busy;
  BEGIN
    DECLARE EXIT HANDLER FOR NOT FOUND BEGIN END;
    LOOP
      FETCH busy INTO busy_id, began, is_here, its_user;
      SET writers = CONCAT(writers, ',', busy_id);
      -- If the tables were dropped or restored, the mark may not name the holder. Most successors have its user.
      SET is_of_holder = its_user = holder OR newer_than = 0 AND its_user = CAST(SUBSTRING_INDEX(USER(), '@', 1) AS BINARY);
      -- A procedure runs in its own database. Only evidence justifies waiting for statements in others.
      IF busy_id > newer_than AND (is_here OR is_of_holder AND (newer_than = 0 OR @holdfast_has_evidence)) THEN
        REPLACE INTO holdfast_suspect VALUES (affected, busy_id, @holdfast_started, UTC_TIMESTAMP(6), UNIX_TIMESTAMP(), 0);
      END IF;
      -- The process list counts whole seconds, so began can be one too high.
      UPDATE holdfast_suspect SET began_by = UNIX_TIMESTAMP(), later = later + 1
        WHERE lock_name IN (guarded, '') AND conn = busy_id AND began > began_by + 1;
      IF NOT is_here AND NOT has_procedures THEN
        SELECT COUNT(*) > 0 INTO has_procedures FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND conn = busy_id;
      END IF;
    END LOOP;
  END;

  -- A client that never pauses must not keep the successor waiting. But the next statement of a batch can
  -- still begin after its client has died, and so can many in a procedure, which looks the same from here.
  DELETE FROM holdfast_suspect WHERE lock_name IN (guarded, '') AND began_by IS NOT NULL
    AND (NOT FIND_IN_SET(conn, writers) OR later > IF(has_procedures, 10, 1));

  -- A relay that repairs the gate after its own command knows its connections, and has ended them.
  SET token_key = LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40);
  IF IS_USED_LOCK(CONCAT(token_key, '/', IFNULL(IS_USED_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40)), 0))) THEN
    LEAVE finding;
  END IF;
  SELECT MIN(s.conn) INTO suspect FROM holdfast_suspect s WHERE s.lock_name IN (guarded, '')
    AND NOT EXISTS (SELECT 1 FROM holdfast_gate_mark m WHERE m.lock_name = guarded AND m.raised_at > s.noted_at);
END//

-- A connection joins a token by holding a named lock, which survives commits and rollbacks. It takes
-- that lock while it has a share lock on the mark, and the mark rises only when nobody holds one.
-- A reset of the connection releases named locks, so holdfast_join also records its ID.

-- Fails if holdfast_arm would overlook joined connections. On MariaDB, an older install script replaces it.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_require_current() SQL SECURITY INVOKER
BEGIN
  DECLARE EXIT HANDLER FOR 1305 BEGIN END;  -- an install is replacing it
  DECLARE EXIT HANDLER FOR 1644 SIGNAL SQLSTATE 'ZHF32' SET MESSAGE_TEXT = 'ZHF32: the gate is outdated: run holdfast gate sql install';
  CALL holdfast_arm(NULL, 'probe');
END//

-- Takes the named locks of a seat and of a token. Named locks count, so a connection keeps one seat for
-- all its tokens. If is_new is set, the caller must commit before arming can find the seat.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_register(token_key varchar(64) CHARACTER SET ascii, OUT is_new bool) SQL SECURITY INVOKER
BEGIN
  DECLARE candidate int DEFAULT IFNULL(@holdfast_seat, 0);
  DECLARE tried int DEFAULT 0;
  search: LOOP
    IF GET_LOCK(CONCAT('holdfast seat ', candidate), 0) THEN
      -- A connection that is closing releases its two locks in any order.
      IF GET_LOCK(CONCAT(token_key, candidate), 0) THEN LEAVE search; END IF;
      DO RELEASE_LOCK(CONCAT('holdfast seat ', candidate));
    END IF;
    SET candidate = tried, tried = tried + 1;
  END LOOP;
  SET @holdfast_seat = candidate, is_new = TRUE;
  BEGIN
    DECLARE EXIT HANDLER FOR 1062 SET is_new = FALSE;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      DO RELEASE_LOCK(CONCAT(token_key, candidate)), RELEASE_LOCK(CONCAT('holdfast seat ', candidate));
      RESIGNAL;
    END;
    INSERT INTO holdfast_gate_seat VALUES (candidate);
  END;
END//

-- Judges a token, and records a connection under it. Call it in a transaction.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_record(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE n, announced decimal(19);
  DECLARE d varbinary(64);
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  CALL holdfast_require_current();
  CALL holdfast_check(FALSE);
  CALL holdfast_identify();
  CALL holdfast_judge(guarded, offered, TRUE, n, d);
  SELECT MAX(number) INTO announced FROM holdfast_gate_intent WHERE lock_name = guarded AND domain = d AND slot = 0;
  IF announced > n THEN
    SET why = CONCAT('ZHF15: stale token ', n, ': the gate has seen ', announced);
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = why;
  END IF;
  INSERT INTO holdfast_gate_connection VALUES (guarded, @holdfast_started, id, d, n, NULLIF(id, CONNECTION_ID()))
    ON DUPLICATE KEY UPDATE domain = d, number = n, relayed = IFNULL(NULLIF(id, CONNECTION_ID()), relayed);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_leave */ /*M! DO 0 */ //

-- Ends the effect of one holdfast_join. It fails if the connection has lost its named locks.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_leave(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE n decimal(19);
  DECLARE d varbinary(64);
  DECLARE held varchar(64) CHARACTER SET ascii;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: commit or roll back before leaving';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
    START TRANSACTION READ WRITE;
    CALL holdfast_judge(guarded, offered, TRUE, n, d);
    SET held = CONCAT(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, d, n), 256), 40), IFNULL(@holdfast_seat, 0));
    IF RELEASE_LOCK(held) IS NOT TRUE THEN
      SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the connection is not joined: it has reconnected, or released its named locks';
    END IF;
    IF IS_FREE_LOCK(held) THEN  -- or it has joined more than once
      DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID() AND relayed IS NULL;
    END IF;
    COMMIT;
  END;
  DO RELEASE_LOCK(CONCAT('holdfast seat ', @holdfast_seat));
  DO RELEASE_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40));
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_join */ /*M! DO 0 */ //

-- Joins an armed token, outside a transaction. Arming a newer one then kills this connection.
-- After a refusal the session is read-only, until it joins or arms.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_join(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE this_call blob;
  DECLARE is_new bool;
  BEGIN
    DECLARE EXIT HANDLER FOR 1568 SIGNAL SQLSTATE '2D000' SET MESSAGE_TEXT = '2D000: join before the transaction';
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END;
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      ROLLBACK;
      -- Drivers lose the error of an init_command, or lend the connection all the same. The clients for Python and
      -- Spring report it, and give the connection to other work. Their releases differ only in how they write the call.
      SET this_call = (SELECT MAX(info) FROM information_schema.PROCESSLIST WHERE id = CONNECTION_ID());
      IF (LOCATE('holdfast_join(UNHEX(', this_call) OR LOCATE('`.holdfast_join(', this_call)) IS NOT TRUE THEN
        SET SESSION TRANSACTION READ ONLY;
        SET @holdfast_refused = TRUE;
      END IF;
      RESIGNAL;
    END;
    START TRANSACTION READ WRITE;
    CALL holdfast_record(guarded, offered, CONNECTION_ID());
    CALL holdfast_register(token_key, is_new);
    COMMIT;
  END;
  IF @holdfast_refused IS TRUE THEN SET SESSION TRANSACTION READ WRITE; SET @holdfast_refused = FALSE; END IF;
  -- holdfast_guard can find this name without reading a table. A block does not take it, so
  -- guards refuse a block whose transaction has ended.
  DO GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', CONNECTION_ID()), 256), 40), 0);
  SET @holdfast_has_joined = TRUE;  -- blocks need not compute that name for each row
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_admit */ /*M! DO 0 */ //

-- The relay of holdfast run --fence only copies bytes, so its connections cannot join. Its control
-- connection joins, and records them. They are then ended like joined ones, and guards accept them.

-- Records a connection. To begin, record the control connection. is_last says that the records are now complete,
-- and takes the named lock @holdfast_complete. Release that before serving a connection without a record.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_admit(guarded varbinary(512), offered blob, id bigint unsigned, is_last bool) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'relay', 0), 256), 40);
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);  -- MariaDB computes another inside CONCAT
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  CALL holdfast_record(guarded, offered, id);
  UPDATE holdfast_gate_connection SET relayed = id WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID()
    AND (id = CONNECTION_ID() OR relayed = @holdfast_newest);
  IF ROW_COUNT() = 0 AND id <> CONNECTION_ID() THEN SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the records of the relay have been replaced'; END IF;
  DO GET_LOCK(relay_key, 0), IF(is_last, GET_LOCK(CONCAT(relay_key, id), 0), 0);  -- see holdfast_find_relay
  COMMIT;
  DO RELEASE_LOCK(IFNULL(@holdfast_complete, 'holdfast none')), GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40), 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SET @holdfast_newest = id, @holdfast_complete = CONCAT(relay_key, id);
END//

-- Stands in for holdfast_admit while a backup has locked the tables, and writes nothing. Release @holdfast_complete
-- first. Then either a successor finds the records incomplete, or this finds the successor.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_admit_unrecorded(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE n decimal(19) DEFAULT SUBSTRING_INDEX(offered, '@', 1);
  DECLARE d varbinary(64) DEFAULT LEFT(SUBSTRING_INDEX(offered, '@', -1), 32);
  DECLARE announced decimal(19);
  -- A write that has waited for the backup meets its guard before the relay can make the record.
  DO GET_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40), 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SELECT MAX(number) INTO announced FROM holdfast_gate_intent WHERE lock_name = guarded AND domain = d AND slot = 0;
  IF announced > n THEN
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = 'ZHF15: stale token: a newer one is being armed';
  END IF;
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_dismiss */ /*M! DO 0 */ //

-- Kills a connection that the relay has closed, and deletes its record. It fails until the connection is gone.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_dismiss(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE outcome varbinary(8);
  IF id <> CONNECTION_ID() THEN CALL holdfast_kill(id, outcome); END IF;
  IF outcome <> 'gone' THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: the connection has not ended'; END IF;
  DO RELEASE_LOCK(LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, 'joined', id), 256), 40)), RELEASE_LOCK(CONCAT(token_key, '/', id));
  DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = id;
END//

-- Deletes the records of a relay that has ended during a backup. ids lists its connections, which are gone, with commas.
-- The caller disconnects without waiting for the result, and the server finishes the call after the backup.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_sign_off(guarded varbinary(512), offered blob, its_start varbinary(32), ids blob) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE deadline datetime DEFAULT UTC_TIMESTAMP() + INTERVAL 1 DAY;
  DO GET_LOCK(CONCAT(token_key, '/leaving'), 0);  -- see holdfast_arm
  SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
  SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1;
  attempts: WHILE UTC_TIMESTAMP() < deadline DO BEGIN
    DECLARE EXIT HANDLER FOR 1205, 1213 BEGIN END;
    DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = its_start AND FIND_IN_SET(conn, ids);
    COMMIT;
    LEAVE attempts;
  END; END WHILE;
END//

-- The fenced block of a client both carries and joins its tokens. Carrying shows that the block is one
-- transaction, and satisfies guards. Joining fences what it does if that transaction ends early.

-- Releases the named locks of the block with this ID, or of any. Roll back next, unless holdfast_seal has succeeded.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_release(block_id varbinary(64)) SQL SECURITY INVOKER
releasing: BEGIN
  IF block_id <> @holdfast_block THEN LEAVE releasing; END IF;
  WHILE LENGTH(@holdfast_block_keys) DO
    IF RELEASE_LOCK(CONCAT(LEFT(@holdfast_block_keys, 40), @holdfast_seat)) THEN DO RELEASE_LOCK(CONCAT('holdfast seat ', @holdfast_seat)); END IF;
    SET @holdfast_block_keys = SUBSTRING(@holdfast_block_keys, 41);
  END WHILE;
  DO RELEASE_LOCK(CONCAT('holdfast block ', CONNECTION_ID()));
END//

-- Seals the block and leaves its tokens. The share locks protect the COMMIT that follows.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_finish() SQL SECURITY INVOKER
BEGIN
  DECLARE block_id varbinary(64) DEFAULT @holdfast_block;
  CALL holdfast_seal();
  IF IS_FREE_LOCK(CONCAT('holdfast block ', CONNECTION_ID())) THEN
    ROLLBACK;
    SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the block has released the named locks of the gate';
  END IF;
  DELETE s FROM holdfast_gate_step s FORCE INDEX (PRIMARY) WHERE id = block_id;
  CALL holdfast_release(NULL);
END//

/*!80029 DROP PROCEDURE IF EXISTS holdfast_outcome */ /*M! DO 0 */ //

-- Fails if a block that did not finish may have committed part of its work. Call it outside a transaction.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_outcome(guarded varbinary(512), offered blob, block_id varbinary(64)) SQL SECURITY INVOKER
MODIFIES SQL DATA
BEGIN
  DECLARE token_key varbinary(64) DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE partial int;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  SELECT COUNT(*) INTO partial FROM holdfast_gate_step WHERE id IN (block_id, token_key);
  IF partial THEN BEGIN
    DECLARE expired varbinary(64);
    DECLARE EXIT HANDLER FOR NOT FOUND, SQLEXCEPTION BEGIN END;
    REPEAT  -- A DELETE by age would wait for the rows of running blocks.
      SET expired = NULL;
      SELECT id INTO expired FROM holdfast_gate_step WHERE begun_at < UTC_TIMESTAMP() - INTERVAL 30 DAY LIMIT 1 FOR UPDATE SKIP LOCKED;
      DELETE FROM holdfast_gate_step WHERE id = expired;
    UNTIL expired IS NULL END REPEAT;  -- with max_error_count = 0, a missing row calls no handler
  END; END IF;
  COMMIT;
  IF partial THEN SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the transaction that carried the token had ended before the block failed'; END IF;
END//

-- Begins a block, as the first statement of a transaction. With a NULL ID, it adds a token to the running block.
CREATE /*M! OR REPLACE */ PROCEDURE /*!80029 IF NOT EXISTS */ holdfast_enter(guarded varbinary(512), offered blob, block_id varbinary(64)) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT LEFT(SHA2(CONCAT_WS(x'00', CAST(IF(@@lower_case_table_names, LOWER(DATABASE()), DATABASE()) AS BINARY), guarded, LEFT(SUBSTRING_INDEX(offered, '@', -1), 32), SUBSTRING_INDEX(offered, '@', 1)), 256), 40);
  DECLARE writer varbinary(36) DEFAULT @holdfast_writer;
  DECLARE is_new bool;
  IF block_id IS NOT NULL THEN
    IF LENGTH(@holdfast_block_keys) THEN CALL holdfast_release(NULL); END IF;  -- an ORM has abandoned a block
    CALL holdfast_require_current();
    SET @holdfast_block = block_id;
  END IF;
  CALL holdfast_carry(guarded, offered);
  IF block_id IS NULL AND NOT writer <=> @holdfast_writer THEN  -- this transaction lacks the earlier tokens
    ROLLBACK;
    SIGNAL SQLSTATE 'ZHF04' SET MESSAGE_TEXT = 'ZHF04: the transaction that carried the token has ended';
  END IF;
  CALL holdfast_register(token_key, is_new);
  SET @holdfast_block_keys = CONCAT_WS('', CONVERT(@holdfast_block_keys USING ascii), token_key);
  IF block_id IS NOT NULL THEN
    IF is_new THEN COMMIT AND CHAIN NO RELEASE; CALL holdfast_carry(guarded, offered); END IF;
    -- holdfast_finish deletes this row, so only a commit inside the block keeps it.
    INSERT INTO holdfast_gate_step VALUES (block_id, UTC_TIMESTAMP());
    DO GET_LOCK(CONCAT('holdfast block ', CONNECTION_ID()), 0);
  END IF;
END//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

SET @holdfast_mode = @@sql_mode, @holdfast_wait = @@lock_wait_timeout//

SET sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', lock_wait_timeout = 10//

CALL holdfast_check_column(CONVERT(x'6f7264657273' USING utf8mb4), CONVERT(x'637573746f6d65725f6964' USING utf8mb4))//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_insert_next AFTER INSERT ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(NEW.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_insert`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_insert AFTER INSERT ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(NEW.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_insert_next`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_update_next AFTER UPDATE ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(OLD.`customer_id` USING utf8mb4) AS BINARY)));
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(NEW.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_update`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_update AFTER UPDATE ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(OLD.`customer_id` USING utf8mb4) AS BINARY)));
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(NEW.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_update_next`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_delete_next AFTER DELETE ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(OLD.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_delete`//

CREATE TRIGGER IF NOT EXISTS holdfast_guard_1c168adb00d208e4_delete AFTER DELETE ON `orders` FOR EACH ROW BEGIN
  CALL holdfast_guard(CONCAT('customer/', CAST(CONVERT(OLD.`customer_id` USING utf8mb4) AS BINARY)));
END//

DROP TRIGGER IF EXISTS `holdfast_guard_1c168adb00d208e4_delete_next`//

SET sql_mode = @holdfast_mode, lock_wait_timeout = @holdfast_wait//

DELIMITER ;
