-- The upgrade locks tables that are in use. It gives up soon, because keepalives would queue behind
-- it, and so that it is the one to fail in a deadlock.
SET LOCAL lock_timeout = '300ms';
LOCK TABLE @.holdfast_run IN SHARE ROW EXCLUSIVE MODE;
