IF current_setting('synchronous_commit') <> 'on' THEN -- this test is much cheaper than the call
	PERFORM @.holdfast_lock_durably();
END IF;
