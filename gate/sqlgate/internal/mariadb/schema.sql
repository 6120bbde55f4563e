-- The tables of the MariaDB gate. Lock names are compared byte for byte. A row of
-- holdfast_gate_step records the outcome of a session's last guarded transaction.
CREATE TABLE IF NOT EXISTS holdfast_gate (
	lock_name varbinary(512) NOT NULL PRIMARY KEY,
	active varbinary(64) NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS holdfast_gate_mark (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	raised_at datetime(6) NOT NULL,
	raised_by varbinary(512) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS holdfast_gate_intent (
	lock_name varbinary(512) NOT NULL,
	domain varbinary(64) NOT NULL,
	slot int(10) unsigned NOT NULL,
	number bigint(20) unsigned NOT NULL,
	token varbinary(2048) NOT NULL,
	PRIMARY KEY (lock_name, domain, slot)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS holdfast_gate_step (
	id varbinary(64) NOT NULL PRIMARY KEY,
	begun_at datetime NOT NULL,
	KEY begun_at (begun_at)
) ENGINE=InnoDB;
