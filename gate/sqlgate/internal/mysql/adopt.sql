-- Records the connections that a relay has served during a backup, because it may be paused now. Call it after
-- announcing a newer token, so that the relay serves no further ones, and then commit.
--
-- The relay holds a named lock for each connection, but the server cannot list named locks. So the relay also holds
-- one for each prefix of 0, 8, 16 and 24 bits of their IDs, and this procedure searches that tree.
CREATE PROCEDURE holdfast_adopt(guarded varbinary(512)) SQL SECURITY INVOKER
BEGIN
  DECLARE relay_key varchar(64) CHARACTER SET ascii DEFAULT {{key relay}};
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
    SET token_key = {{key d n}};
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
