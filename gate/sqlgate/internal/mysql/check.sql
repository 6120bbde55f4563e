-- Refuses a server that can lose commits, or whose data can change without the locks of the gate.
-- Each transaction checks the settings. Installing and arming also make the slower, thorough checks.
CREATE PROCEDURE holdfast_check(thorough bool) SQL SECURITY INVOKER
BEGIN
  DECLARE why varchar(512) CHARACTER SET utf8mb4;
  DECLARE this_minute varbinary(512);
  DECLARE table_count int;
  IF CONCAT(@@GLOBAL.read_only) NOT IN ('0', 'OFF') THEN
    SET why = 'the server is read-only: connect to the primary';
  ELSEIF @@GLOBAL.innodb_flush_log_at_trx_commit NOT IN (1, 3) THEN
    SET why = 'a power failure can lose commits and marks: set innodb_flush_log_at_trx_commit to 1';
  ELSEIF @@GLOBAL.log_bin AND @@GLOBAL.sync_binlog <> 1 THEN
    SET why = 'a power failure can lose commits and marks: set sync_binlog to 1';
  ELSEIF @@GLOBAL.log_bin AND @@SESSION.binlog_format = 'STATEMENT' THEN
    SET why = 'binlog_format is STATEMENT, which cannot replicate the gate: set it to ROW';
  ELSEIF thorough THEN
    SET @holdfast_cluster = 0, @holdfast_replica = 0, this_minute = CONCAT(DATABASE(), ' ', UNIX_TIMESTAMP() DIV 60);
    IF LOCATE('MariaDB', VERSION()) THEN
      -- MySQL cannot parse the names of these tables.
      PREPARE holdfast_query FROM 'SELECT
        (SELECT COUNT(*) FROM information_schema.GLOBAL_VARIABLES WHERE variable_name = ''WSREP_ON'' AND variable_value = ''ON''),
        (SELECT COUNT(*) FROM information_schema.GLOBAL_STATUS WHERE variable_name = ''SLAVES_RUNNING'' AND variable_value <> ''0'')
        INTO @holdfast_cluster, @holdfast_replica';
      EXECUTE holdfast_query;
      DEALLOCATE PREPARE holdfast_query;
    ELSE
      SELECT COUNT(*) INTO @holdfast_cluster FROM performance_schema.global_variables
        WHERE (variable_name, variable_value) IN (('wsrep_on', 'ON'), ('group_replication_single_primary_mode', 'OFF'))
          OR variable_name = 'wsrep_provider' AND variable_value <> 'none';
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
    ELSEIF NOT @holdfast_scanned <=> this_minute THEN
      SELECT COUNT(*), MIN(IF(engine = 'InnoDB', NULL, CONCAT('table ', CONVERT(table_name USING utf8mb4), ' uses ', CONVERT(engine USING utf8mb4),
          ', which cannot roll back: convert it to InnoDB, or move it to another database'))) INTO table_count, why
        FROM information_schema.TABLES
        WHERE table_schema = DATABASE() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED');
      -- MariaDB opens a file for each table, so a connection scans a large database only once a minute.
      IF why IS NULL AND table_count > 200 THEN SET @holdfast_scanned = this_minute; END IF;
    END IF;
  END IF;
  IF why IS NOT NULL THEN
    SET why = LEFT(CONCAT('ZHF30: ', why), 128);
    SIGNAL SQLSTATE 'ZHF30' SET MESSAGE_TEXT = why;
  END IF;
END//
