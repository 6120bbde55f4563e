-- The triggers of a guarded table call this for each row.
CREATE PROCEDURE holdfast_guard(guarded varbinary(512)) SQL SECURITY INVOKER
BEGIN
  DECLARE n, seen bigint unsigned;
  DECLARE d varbinary(64);
  DECLARE EXIT HANDLER FOR NOT FOUND SIGNAL SQLSTATE 'ZHF10' SET MESSAGE_TEXT = 'ZHF10: this transaction carries no current token for the row';
  SELECT domain, number INTO d, n FROM holdfast_gate_writer WHERE lock_name = guarded AND conn = CONNECTION_ID() AND step = @holdfast_writer;
  SELECT number INTO seen FROM holdfast_gate JOIN holdfast_gate_mark USING (lock_name)  -- again, in case of an implicit commit
    WHERE lock_name = guarded AND active = d AND domain = d AND slot = 0 AND number = n LOCK IN SHARE MODE;
END//
