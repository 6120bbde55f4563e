CREATE TRIGGER IF NOT EXISTS holdfast_prune AFTER INSERT ON holdfast_gate_mark FOR EACH ROW
BEGIN
  -- Released programs write marks with their own statements, and put back their own procedures. Only a
  -- trigger stops them all. It does not fire when a mark is updated, and its read ignores the snapshot.
  DECLARE highest bigint unsigned;
  DECLARE why varchar(128) CHARACTER SET utf8mb4;
  SELECT MAX(f.number) INTO highest FROM holdfast_prune_floor f
    WHERE f.domain = NEW.domain AND f.prefix = LEFT(NEW.lock_name, LENGTH(f.prefix)) LOCK IN SHARE MODE;
  IF NEW.number < highest THEN
    SET why = CONCAT('ZHF15: stale token ', NEW.number, ': the marks below ', highest, ' were pruned');
    SIGNAL SQLSTATE 'ZHF15' SET MESSAGE_TEXT = why;
  END IF;
END
