-- A STABLE function has its caller's snapshot, in which a table that was rewritten later is empty.
LOCK TABLE @.holdfast_lock_request, @.holdfast_lock_session, @.holdfast_run IN ACCESS SHARE MODE;
