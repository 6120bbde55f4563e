-- A connection joins a token by holding a named lock, which survives commits and rollbacks. It takes
-- that lock while it has a share lock on the mark, and the mark rises only when nobody holds one.
-- A reset of the connection releases named locks, so holdfast_join also records its ID.

-- Fails if holdfast_arm would overlook joined connections. On MariaDB, an older install script replaces it.
CREATE PROCEDURE holdfast_require_current() SQL SECURITY INVOKER
BEGIN
  DECLARE EXIT HANDLER FOR 1305 BEGIN END;  -- an install is replacing it
  DECLARE EXIT HANDLER FOR 1644 SIGNAL SQLSTATE 'ZHF32' SET MESSAGE_TEXT = 'ZHF32: the gate is outdated: run holdfast gate sql install';
  CALL holdfast_arm(NULL, 'probe');
END//

-- Takes the named locks of a seat and of a token. Named locks count, so a connection keeps one seat for
-- all its tokens. If is_new is set, the caller must commit before arming can find the seat.
CREATE PROCEDURE holdfast_register(token_key varchar(64) CHARACTER SET ascii, OUT is_new bool) SQL SECURITY INVOKER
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
CREATE PROCEDURE holdfast_record(guarded varbinary(512), offered blob, id bigint unsigned) SQL SECURITY INVOKER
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

-- Ends the effect of one holdfast_join. It fails if the connection has lost its named locks.
CREATE PROCEDURE holdfast_leave(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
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
    SET held = CONCAT({{key d n}}, IFNULL(@holdfast_seat, 0));
    IF RELEASE_LOCK(held) IS NOT TRUE THEN
      SIGNAL SQLSTATE 'ZHF31' SET MESSAGE_TEXT = 'ZHF31: the connection is not joined: it has reconnected, or released its named locks';
    END IF;
    IF IS_FREE_LOCK(held) THEN  -- or it has joined more than once
      DELETE FROM holdfast_gate_connection WHERE lock_name = guarded AND started = @holdfast_started AND conn = CONNECTION_ID() AND relayed IS NULL;
    END IF;
    COMMIT;
  END;
  DO RELEASE_LOCK(CONCAT('holdfast seat ', @holdfast_seat));
  DO RELEASE_LOCK({{key joined}});
END//

-- Joins an armed token, outside a transaction. Arming a newer one then kills this connection.
-- After a refusal the session is read-only, until it joins or arms.
CREATE PROCEDURE holdfast_join(guarded varbinary(512), offered blob) SQL SECURITY INVOKER
COMMENT 'holdfast revision 4'
BEGIN
  DECLARE token_key varchar(64) CHARACTER SET ascii DEFAULT {{key offered}};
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
  DO GET_LOCK({{key joined}}, 0);
  SET @holdfast_has_joined = TRUE;  -- blocks need not compute that name for each row
END//
