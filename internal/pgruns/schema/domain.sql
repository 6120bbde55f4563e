-- Chooses the domain of the tokens. Released clients accept only version 2.
INSERT INTO @.holdfast_lock_domain (version, domain, incarnation, base, home)
SELECT 2, replace(gen_random_uuid()::text, '-', ''), left(replace(gen_random_uuid()::text, '-', ''), 16), 0, @.holdfast_lock_home()
WHERE NOT EXISTS (TABLE @.holdfast_lock_domain);
