-- Reads domain_row. If the last token numbers may have been lost, it first raises the base above all of them.
SELECT * INTO STRICT domain_row FROM @.holdfast_lock_domain;
IF split_part(domain_row.home, ';', 1) <> @.holdfast_lock_home() THEN
	DECLARE
		new_home text := @.holdfast_lock_home();
		elapsed_ms bigint := floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint - 1735689600000;
		-- The days since 2025-01-01 are above 48 bits, and the milliseconds of the day above 21 bits. No
		-- database grants 2 million locks in a millisecond.
		time_base bigint := (elapsed_ms / 86400000 << 48) + (elapsed_ms % 86400000 << 21);
		-- time_base when the base was last raised
		raised_at bigint := coalesce(nullif(split_part(domain_row.home, ';', 2), '')::bigint, domain_row.base);
	BEGIN
		UPDATE @.holdfast_lock_domain
		SET base = greatest(time_base, base + CASE
				-- A base that is ahead of the clock keeps its lead, so that it also passes the later bases that were lost.
				WHEN time_base > raised_at THEN time_base - raised_at
				-- The clock is behind. Restarts are frequent, so one adds only a minute.
				WHEN split_part(home, ' ', 1) = split_part(new_home, ' ', 1) THEN 60000::bigint << 21
				ELSE 1::bigint << 48 -- a day
			END),
			home = new_home || ';' || greatest(time_base, 0), -- or a clock that is reset to 1970 would add decades
			incarnation = left(replace(gen_random_uuid()::text, '-', ''), 16)
		WHERE split_part(home, ';', 1) <> new_home; -- a call for another lock may have done it meanwhile
	END;
	SELECT * INTO STRICT domain_row FROM @.holdfast_lock_domain;
END IF;
