-- The engine's tables. README.md has the rules by which the functions change them.

-- The source of tokens. The first grant inserts its only row. It has no key, so that a restore over live tables or
-- a logical replication can add a second row, which makes the next grant raise the base. See tokens.sql.
CREATE TABLE @.holdfast_epoch (
	domain text NOT NULL, -- random; all tokens name it
	created timestamptz NOT NULL,
	incarnation text NOT NULL, -- random; changes with the base
	base bigint NOT NULL, -- all new numbers are above it
	raised_at bigint NOT NULL, -- the time of that change, as a number
	home text NOT NULL, -- holdfast_home() at that time
	raised timestamptz -- the same time; null until the first grant
);
ALTER TABLE @.holdfast_epoch REPLICA IDENTITY FULL;

-- It must have no cache, or a later grant could get a lower number.
CREATE SEQUENCE @.holdfast_token;

-- A client's lease. It is marked as ended before it is deleted, so that a loss knows its time and its holder.
CREATE TABLE @.holdfast_session (
	id text COLLATE "C" NOT NULL,
	ttl interval NOT NULL,
	heard timestamptz NOT NULL, -- the last renewal
	ended timestamptz,
	end_cause text, -- 'expired', or 'ended' by its client
	channel text NOT NULL, -- where its client listens
	label text NOT NULL,
	host text NOT NULL
) WITH (fillfactor = 50);

-- The last request on each of a session's lanes.
CREATE TABLE @.holdfast_lane (
	session text COLLATE "C" NOT NULL,
	lane bigint NOT NULL,
	n bigint NOT NULL,
	refusal text, -- its answer, if that was 'refused' or 'used'
	limit_in_use int -- if it was refused for its limit
) WITH (fillfactor = 50);

-- A holder or a waiter.
CREATE TABLE @.holdfast_request (
	session text COLLATE "C" NOT NULL,
	lane bigint NOT NULL,
	n bigint NOT NULL,
	lock text COLLATE "C" NOT NULL,
	state text NOT NULL, -- 'waiting', 'held', or 'freed' by an operator until its holder has learned that
	since timestamptz NOT NULL, -- it has been waiting or held
	ticket bigint NOT NULL, -- the order of arrival; it begins at 1 whenever the lock has been idle
	-- Its terms.
	kind text NOT NULL, -- 'plain', an election's 'candidate', a scheduler's 'job', or such a job's 'minimum' hold
	permits int NOT NULL, -- 1 unless the lock is a semaphore
	is_shared boolean NOT NULL,
	max_hold interval,
	-- Its grant.
	number bigint,
	token bigint, -- the number, except that readers share the first one's
	token_prefix text, -- the token's text up to the name of the lock
	slot int, -- null for a reader
	is_sealed boolean, -- no reader may join
	-- Its revocation. A maximum hold is one that is due later, and has no operator.
	revoke_at timestamptz,
	revoked_by text,
	fence bigint, -- the number of the revocation token
	fence_prefix text,
	told timestamptz, -- the first keepalive that reported it
	-- Its run.
	key text COLLATE "C",
	remember interval,
	schedule text,
	origin text, -- see origins.sql
	stage text, -- null until its holder knows of the grant; then 'starting', 'running' or 'refunded'
	attempt int,
	started timestamptz,
	overdue timestamptz -- when its holder reported that the work has outlasted its limit
);

-- A run that has ended.
CREATE TABLE @.holdfast_outcome (
	lock text COLLATE "C" NOT NULL,
	key text COLLATE "C" NOT NULL,
	attempt int NOT NULL, -- a key keeps its last four; 0 is a failure to start, which leaves the key free
	number bigint, -- of the grant; null with attempt 0, and under the former name of a renamed key
	outcome text NOT NULL, -- 'succeeded', 'failed', 'lost' or 'not-started'
	label text NOT NULL,
	host text NOT NULL,
	schedule text NOT NULL,
	remember interval NOT NULL,
	started timestamptz NOT NULL,
	ended timestamptz NOT NULL,
	forget timestamptz NOT NULL,
	exit_code int,
	signal text,
	cause text, -- why it was lost or did not start
	origin text,
	is_failing boolean NOT NULL DEFAULT false -- until a later attempt ends, or it is dismissed
);

-- A job that is declared or retired. It outlasts the job's runs.
CREATE TABLE @.holdfast_schedule (
	lock text COLLATE "C" NOT NULL,
	cron text NOT NULL DEFAULT '',
	time_zone text NOT NULL DEFAULT '',
	every_ms bigint NOT NULL DEFAULT 0,
	grace_ms bigint NOT NULL DEFAULT 0, -- 0 with cron: automatic
	failures text NOT NULL DEFAULT '', -- or 'per-key' or 'until-success'
	declared timestamptz, -- null if it is retired
	last_success timestamptz,
	restarted timestamptz, -- earlier occurrences are not expected
	retired timestamptz,
	is_provisional boolean NOT NULL DEFAULT false -- a scheduler has declared it at its start, so any run may replace it
);

-- About the last 10,000 losses, and as many healthy holds of 10 seconds or more.
CREATE TABLE @.holdfast_ending (
	lock text COLLATE "C" NOT NULL,
	number bigint NOT NULL,
	token bigint NOT NULL,
	token_prefix text NOT NULL,
	is_loss boolean NOT NULL,
	cause text NOT NULL, -- of a loss: 'expired', 'operator' or 'max-hold'; otherwise 'released' or 'ended'
	revoked timestamptz,
	revoked_by text,
	label text NOT NULL,
	host text NOT NULL,
	key text COLLATE "C",
	since timestamptz NOT NULL,
	ended timestamptz NOT NULL
);

-- The last hold of the kind 'job' for each lock, for 90 days. Such a job reports no outcome, so it has no runs.
CREATE TABLE @.holdfast_last_hold (
	lock text COLLATE "C" NOT NULL,
	label text NOT NULL,
	host text NOT NULL,
	since timestamptz NOT NULL,
	ended timestamptz NOT NULL,
	last_number bigint NOT NULL -- of the lock's last ended grant, whatever its kind; a job finds its successor by it
) WITH (fillfactor = 50);

-- These are separate statements, because an interrupted restore leaves tables without them.
ALTER TABLE @.holdfast_session ADD CONSTRAINT holdfast_session_pkey PRIMARY KEY (id);
ALTER TABLE @.holdfast_lane ADD CONSTRAINT holdfast_lane_pkey PRIMARY KEY (session, lane);
ALTER TABLE @.holdfast_request ADD CONSTRAINT holdfast_request_pkey PRIMARY KEY (session, lane, n);
ALTER TABLE @.holdfast_outcome ADD CONSTRAINT holdfast_outcome_pkey PRIMARY KEY (lock, key, attempt);
ALTER TABLE @.holdfast_schedule ADD CONSTRAINT holdfast_schedule_pkey PRIMARY KEY (lock);
ALTER TABLE @.holdfast_ending ADD CONSTRAINT holdfast_ending_pkey PRIMARY KEY (lock, number);
ALTER TABLE @.holdfast_last_hold ADD CONSTRAINT holdfast_last_hold_pkey PRIMARY KEY (lock);
-- A restore creates this after the table's row, so one that was cut short does not look like an unused engine.
CREATE INDEX holdfast_epoch_restored ON @.holdfast_epoch (created);
CREATE INDEX holdfast_request_queue ON @.holdfast_request (lock, state, ticket);
-- With this, not even a bug gives a slot two holders.
CREATE UNIQUE INDEX holdfast_request_slot ON @.holdfast_request (lock, slot) WHERE slot IS NOT NULL;
-- Their conditions keep the search for a key off these three. That of the last one always holds.
CREATE INDEX holdfast_outcome_order ON @.holdfast_outcome (lock, number) WHERE number IS NOT NULL;
CREATE INDEX holdfast_outcome_failing ON @.holdfast_outcome (lock) WHERE is_failing;
CREATE INDEX holdfast_outcome_expiry ON @.holdfast_outcome (forget) WHERE remember >= '0';
CREATE INDEX holdfast_ending_order ON @.holdfast_ending (is_loss, ended);
