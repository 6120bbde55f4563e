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
CREATE PROCEDURE holdfast_leave_evidence(guarded varbinary(512), promise varbinary(32), id bigint unsigned) SQL SECURITY INVOKER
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
CREATE PROCEDURE holdfast_read_promise(guarded varbinary(512), d varbinary(64), seen decimal(19), OUT verdict varbinary(8)) SQL SECURITY INVOKER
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
