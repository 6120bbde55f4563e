-- Refuses a server that can lose commits, or whose data can change without the locks of the gate.
-- Each transaction checks the settings. Installing and arming also make the slower, thorough checks.
CREATE PROCEDURE holdfast_check(thorough bool) SQL SECURITY INVOKER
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
