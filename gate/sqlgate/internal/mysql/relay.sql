-- The relay of holdfast run --fence only copies bytes, so its connections cannot join. Its control
-- connection joins, and records them. They are then ended like joined ones, and guards accept them.

-- Records a connection. To begin, record the control connection. is_last says that the records are now complete,
-- and takes the named lock @holdfast_complete. Release that before serving a connection without a record.
CREATE PROCEDURE holdfast_admit(guarded varbinary(512), offered blob, id bigint unsigned, is_last bool) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT {{key relay}};
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT {{key offered}};  -- MariaDB computes another inside CONCAT
  DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
  SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION;
  CALL holdfast_record(guarded, offered, id);
  UPDATE holdfast_gate_connection SET relayed = id WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID()
    AND (id = CONNECTION_ID() OR relayed = @holdfast_newest);
  IF ROW_COUNT() = 0 AND id <> CONNECTION_ID() THEN SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the records of the relay have been replaced'; END IF;
  DO GET_LOCK(relay_key, 0), IF(is_last, GET_LOCK(CONCAT(relay_key, id), 0), 0);  -- see holdfast_find_relay
  COMMIT;
  DO RELEASE_LOCK(IFNULL(@holdfast_complete, 'holdfast none')), GET_LOCK({{key joined id}}, 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SET @holdfast_newest = id, @holdfast_complete = CONCAT(relay_key, id);
END//

-- Stands in for holdfast_admit while a backup has locked the tables, and writes nothing. Release @holdfast_complete
-- first. Then either a successor finds the records incomplete, or this finds the successor.
CREATE PROCEDURE holdfast_admit_unrecorded(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT {{key offered}};
  DECLARE n decimal(19) DEFAULT SUBSTRING_INDEX(offered, '@', 1);
  DECLARE d varbinary(64) DEFAULT LEFT(SUBSTRING_INDEX(offered, '@', -1), 32);
  DECLARE announced decimal(19);
  -- A write that has waited for the backup meets its guard before the relay can make the record.
  DO GET_LOCK({{key joined id}}, 0), GET_LOCK(CONCAT(token_key, '/', id), 0);
  SELECT MAX(number) INTO announced FROM holdfast_gate_intent WHERE lock_name = guarded AND domain = d AND slot = 0;
  IF announced > n THEN
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = 'ZHF15: stale token: a newer one is being armed';
  END IF;
END//

-- Kills a connection that the relay has closed, and deletes its record. It fails until the connection is gone.
CREATE PROCEDURE holdfast_dismiss(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT {{key offered}};
  DECLARE outcome varbinary(8);
  IF id <> CONNECTION_ID() THEN CALL holdfast_kill(id, outcome); END IF;
  IF outcome <> 'gone' THEN SIGNAL SQLSTATE '55P03' SET MYSQL_ERRNO = 1205, MESSAGE_TEXT = '55P03: the connection has not ended'; END IF;
  DO RELEASE_LOCK({{key joined id}}), RELEASE_LOCK(CONCAT(token_key, '/', id));
  DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = id;
END//

-- Deletes the records of a relay that has ended during a backup. ids lists its connections, which are gone, with commas.
-- The caller disconnects without waiting for the result, and the server finishes the call after the backup.
CREATE PROCEDURE holdfast_sign_off(guarded varbinary(512), offered blob, its_start varbinary(32), ids blob) SQL SECURITY INVOKER
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT {{key offered}};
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
