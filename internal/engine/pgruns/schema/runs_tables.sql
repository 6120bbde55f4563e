-- The table of the runs of jobs.
--
-- The functions for runs wrap those for locks, so clients that know nothing of runs share the
-- locks. The rules:
--
--  1. A run is written in the transaction in which its client learns of the grant. A waiter that
--     has died never asks, so it uses no key.
--  2. A run that is 'starting' has not used its key yet. It is deleted if its grant ends.
--  3. A run that is 'running' is lost if its grant ends by anything but holdfast_run_release. The
--     next request with a key records that.
--  4. The runs of a lock change only under the lock's own row, except that anyone may delete
--     forgotten ones. Only the newest run of a lock can be without an end.
--  5. A search for a key orders its rows by attempt, which only the primary key can do without a sort.
--     On a small table, the planner would otherwise cache a plan that reads all runs of the lock.
--  6. The functions that read are STABLE, so that they see a run and its grant at the same moment. Their
--     callers first wait for any rewrite of the tables, with await_runs.sql and await_jobs.sql.
CREATE TABLE @.holdfast_run (
	lock text COLLATE "C" NOT NULL,
	key text COLLATE "C" NOT NULL,
	attempt int NOT NULL, -- from 1; a key keeps its last four
	number bigint NOT NULL, -- of the grant; 0 for what stays behind of a renamed key
	outcome text NOT NULL CHECK (outcome IN ('starting', 'running', 'succeeded', 'failed', 'lost')),
	label text NOT NULL,
	host text NOT NULL,
	schedule text NOT NULL,
	remember interval NOT NULL,
	started timestamptz NOT NULL,
	ended timestamptz,
	forget timestamptz, -- null until it has ended
	exit_code int,
	signal text
);
ALTER TABLE @.holdfast_run ADD PRIMARY KEY (lock, key, attempt);
CREATE INDEX holdfast_run_order ON @.holdfast_run (lock, number);
CREATE INDEX holdfast_run_expiry ON @.holdfast_run (forget);
