-- A fenced transaction writes its row first, so an uncommitted row identifies an open transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate_writer (
  lock_name varbinary(512) NOT NULL, conn bigint unsigned NOT NULL, step varbinary(36) NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, PRIMARY KEY (lock_name, conn)
) ENGINE=InnoDB//

-- The server cannot list named locks, so their names end with a seat number. This table has every
-- number that a joined connection has used, and grows only with the peak number of them.
CREATE TABLE IF NOT EXISTS holdfast_gate_seat (seat int unsigned NOT NULL PRIMARY KEY) ENGINE=InnoDB//

-- The connections that have joined a token, or that a relay serves. Unlike a named lock, a row survives a
-- reset of its connection. IDs are used again after a restart, so started identifies the start of the server.
-- relayed is set if a relay has made the record. For its control connection, it is the newest ID.
CREATE TABLE IF NOT EXISTS holdfast_gate_connection (
  lock_name varbinary(512) NOT NULL, started varbinary(32) NOT NULL, conn bigint unsigned NOT NULL,
  domain varbinary(64) NOT NULL, number bigint unsigned NOT NULL, relayed bigint unsigned, PRIMARY KEY (lock_name, started, conn)
) ENGINE=InnoDB//
