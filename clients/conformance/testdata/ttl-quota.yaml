# A policy for scheduled calls: cron has only the lock right, and a quota below a daily job's TTL.
roles:
  admin: [{allow: operate, locks: "*"}]
  team: [{allow: lock, locks: "*"}]
identities:
  ops: {roles: admin, tokens: ops-0123456789abcdef}
  cron: {roles: team, tokens: cron-0123456789abcdef, quotas: {max-ttl: 1m}}
