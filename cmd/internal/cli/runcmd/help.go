package runcmd

const runHelp = `Waits for the lock NAME, runs CMD, and releases the lock. No shell is involved
unless you name one. CMD gets HOLDFAST_LOCK, the fencing token in HOLDFAST_TOKEN,
and its number in HOLDFAST_TOKEN_NUMBER.

For a job that several hosts start, give --schedule the schedule of the crontab
line or timer. One host runs it; the others wait, and exit with 0 if it succeeded.

Put &&, | and > inside bash -o pipefail -c '…'. Outside it, your shell runs them
without the lock, also on the hosts that skip the job. To write a file, use --output.

SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2 and SIGWINCH are forwarded to CMD.
A run with a key fails after SIGINT, SIGQUIT or SIGTERM, even if CMD exits with 0.

If the lease cannot be renewed, CMD and its descendants get SIGTERM, and SIGKILL
before the lock can pass on. That cannot stop a paused machine. Where a late write
would do harm, use --fence for a database or --output for a file. --arm protects
only what CMD itself writes through a gate.

The lock is kept by the Holdfast server of --server, or by the system of --engine.
Other users can see a password in --engine, and CMD inherits one in HOLDFAST_ENGINE.
For PostgreSQL, use a password file: ~/.pgpass, or the one that PGPASSFILE names.

See docs/guides/jobs.md and docs/guides/fence-a-command.md.

`

const runExitHelp = `Exit codes:
  the command's own code, or 128+n if signal n ended it; except
  1        arming, --output or something else failed; stderr says why
  64       bad usage
  69       no server is reachable, or there is no quorum
  75       the lock was not acquired, or the key has already run
  79       the lock was lost, and the command was ended or not started
  126      the command is not executable
  127      the command was not found`
