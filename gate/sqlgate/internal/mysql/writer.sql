-- A fenced transaction writes its row first, so an uncommitted row identifies an open transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate_writer (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, step varbinary(36) NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//
