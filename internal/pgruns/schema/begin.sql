-- Begins every installation, so that clients take turns. Without the idle limit, a paused client
-- would keep the advisory lock from all others.
SET LOCAL idle_in_transaction_session_timeout = '5s';
SELECT pg_advisory_xact_lock(hashtext('holdfast_lock'));
