-- Sets @holdfast_started, which identifies this start of this server.
CREATE PROCEDURE holdfast_identify() SQL SECURITY INVOKER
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
CREATE PROCEDURE holdfast_kill(victim bigint unsigned, OUT outcome varbinary(8)) SQL SECURITY INVOKER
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
CREATE PROCEDURE holdfast_find_relay(guarded varbinary(512), d varbinary(64), n decimal(19), OUT relay bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT {{key relay}};
  SELECT IF(COUNT(*), NULL, IS_USED_LOCK(relay_key)) INTO relay FROM holdfast_gate_connection
    WHERE lock_name = guarded AND started = @holdfast_started AND conn = IS_USED_LOCK(relay_key) AND IS_USED_LOCK(CONCAT(relay_key, relayed));
  IF IS_USED_LOCK(CONCAT({{key d n}}, '/', IFNULL(relay, 0))) THEN SET relay = NULL; END IF;  -- it serves this very token
END//

-- Deletes the records of older tokens than n of domain d whose connections are gone. alive is a connection that
-- is not. Call it while the row of the gate is locked, and roll back unless alive is NULL.
CREATE PROCEDURE holdfast_sweep(guarded varbinary(512), d varbinary(64), n decimal(19), OUT alive bigint unsigned) SQL SECURITY INVOKER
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
