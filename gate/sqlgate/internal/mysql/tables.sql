-- A fenced transaction writes its row first, so an uncommitted row identifies an open transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate_writer (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, step varbinary(36) NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- The server cannot list named locks, so their names end with a seat number. This table has every
-- number that a joined connection has used, and grows only with the peak number of them.
CREATE TABLE IF NOT EXISTS holdfast_gate_seat (seat int unsigned NOT NULL PRIMARY KEY) ENGINE=InnoDB//
