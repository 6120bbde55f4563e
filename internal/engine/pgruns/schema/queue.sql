-- Decides who gets a lock. The callers of these functions have its mutex.

-- Returns a request with a grant if it fits beside the lock's holders, and otherwise as it is. The caller stores it.
CREATE OR REPLACE FUNCTION @.holdfast_admit(r @.holdfast_request)
RETURNS @.holdfast_request LANGUAGE plpgsql AS $body$
DECLARE
	holder @.holdfast_request; -- all holders have the same terms, so any one will do
	token record;
BEGIN
	SELECT * INTO holder
	FROM @.holdfast_request
	WHERE lock = r.lock
		AND state = 'held'
	ORDER BY ticket DESC
	LIMIT 1;

	IF NOT FOUND THEN
		r.slot := CASE WHEN NOT r.is_shared THEN 0 END;
	ELSIF holder.is_shared <> r.is_shared
		OR holder.permits <> r.permits
		OR holder.is_sealed
		OR (r.permits = 1
			AND NOT r.is_shared)
	THEN
		RETURN r;
	ELSIF NOT r.is_shared THEN
		-- A permit gets the lowest free slot.
		SELECT min(slot) INTO r.slot
		FROM (
			SELECT generate_series(0, r.permits - 1)
			EXCEPT SELECT slot FROM @.holdfast_request WHERE lock = r.lock AND state = 'held') AS free (slot);
		IF r.slot IS NULL THEN
			RETURN r;
		END IF;
	END IF;

	token := @.holdfast_next_token();
	r.state := 'held';
	r.since := clock_timestamp();
	r.ticket := coalesce(r.ticket, holder.ticket + 1, 1);
	r.revoke_at := r.since + r.max_hold;
	r.number := token.number;
	IF holder.is_shared THEN
		-- Readers all get the first one's token, or gates would refuse the earlier ones.
		r.token := holder.token;
		r.token_prefix := holder.token_prefix;
	ELSE
		r.token := token.number;
		r.token_prefix := token.prefix || CASE WHEN r.is_shared THEN 's0.' ELSE 'x' || r.slot || '.' END;
	END IF;
	RETURN r;
END
$body$;

-- Removes a lock's dead holders, and grants it to its waiters in order until one does not fit. It returns what a
-- newcomer finds: 'idle' without any request, 'open' if nobody waits, and otherwise 'queue'. asking names the
-- caller's own request, if it has one.
CREATE OR REPLACE FUNCTION @.holdfast_settle(of_lock text, asking text DEFAULT '')
RETURNS text LANGUAGE plpgsql AS $body$
DECLARE
	waiter @.holdfast_request;
	s @.holdfast_session;
	name text;
BEGIN
	PERFORM FROM @.holdfast_request WHERE lock = of_lock LIMIT 1;
	IF NOT FOUND THEN
		RETURN 'idle';
	END IF;

	PERFORM FROM @.holdfast_request AS holder
	WHERE lock = of_lock
		AND state = 'held'
		AND (SELECT @.holdfast_is_fresh(own) FROM @.holdfast_session AS own WHERE id = holder.session) IS NOT TRUE
	LIMIT 1;
	IF FOUND THEN
		PERFORM @.holdfast_purge(of_lock);
	END IF;

	-- Only the first waiter matters, so the length of the queue costs nothing.
	LOOP
		SELECT * INTO waiter
		FROM @.holdfast_request
		WHERE lock = of_lock
			AND state = 'waiting'
		ORDER BY ticket
		LIMIT 1;
		IF NOT FOUND THEN
			RETURN 'open';
		END IF;

		SELECT * INTO s FROM @.holdfast_session WHERE id = waiter.session;
		IF NOT @.holdfast_is_fresh(s) THEN
			CONTINUE WHEN @.holdfast_purge(of_lock);
		END IF;

		waiter := @.holdfast_admit(waiter);
		IF waiter.state = 'waiting' THEN
			RETURN 'queue';
		END IF;
		UPDATE @.holdfast_request
		SET state = waiter.state,
			since = waiter.since,
			revoke_at = waiter.revoke_at,
			number = waiter.number,
			token = waiter.token,
			token_prefix = waiter.token_prefix,
			slot = waiter.slot
		WHERE (session, lane, n) = (waiter.session, waiter.lane, waiter.n);
		CONTINUE WHEN NOT FOUND; -- its session has just ended

		-- The caller needs no notification, and PostgreSQL commits notifying transactions one at a time.
		name := concat_ws('.', waiter.session, waiter.lane, waiter.n);
		IF name <> asking
			AND s.id IS NOT NULL
		THEN
			PERFORM pg_notify(s.channel, name);
		END IF;

		IF waiter.permits = 1
			AND NOT waiter.is_shared
		THEN
			RETURN 'queue'; -- it leaves no room, whether or not anybody waits
		END IF;
	END LOOP;
END
$body$;

-- Returns the ticket of a lock's newest request in a state, or null.
CREATE OR REPLACE FUNCTION @.holdfast_last_ticket(of_lock text, of_state text)
RETURNS bigint LANGUAGE plpgsql AS $body$
BEGIN
	RETURN (
		SELECT ticket FROM @.holdfast_request
		WHERE lock = of_lock
			AND state = of_state
		ORDER BY ticket DESC
		LIMIT 1);
END
$body$;
