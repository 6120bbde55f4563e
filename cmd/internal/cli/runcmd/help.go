package runcmd

const runHelp = `Runs CMD while holding the lock NAME, and ends CMD before the lock can pass to
another holder. Needs Linux or macOS.

CMD gets HOLDFAST_LOCK, HOLDFAST_TOKEN (the fencing token, for a gate) and
HOLDFAST_TOKEN_NUMBER in its environment. Its arguments are passed unchanged;
no shell is involved unless you name one: -- sh -c '…'.

If the lease cannot be renewed, CMD and all its descendants get SIGTERM --grace
before the deadline and SIGKILL at the deadline, whatever process group or
session they are in. If holdfast run is killed, they are killed too. Only when
CMD exits by itself do its daemons (setsid) keep running; they are listed.

SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2 and SIGWINCH are forwarded
once. After one of the first four, holdfast run waits for CMD without a limit,
ends its remaining descendants, and then releases the lock. On a terminal,
Ctrl-C and Ctrl-Z reach CMD directly. In a systemd unit, set KillMode=mixed:
otherwise CMD gets SIGTERM twice, from systemd and from holdfast run.

--fence VARIABLE fences what CMD sends to the PostgreSQL, MySQL or MariaDB
database whose URL is in that environment variable, or in the variables of PGHOST
or MYSQL_HOST. CMD finds a local relay's address there instead. The next holder
first ends CMD's sessions, but waits within --wait for what cannot roll back.

--output FILE replaces FILE with CMD's standard output, if CMD exits with 0 and
its token is still current. Otherwise, and after a stop signal, FILE keeps its
content and the run fails. Needs Linux and a local disk.

--arm KIND=PLACE arms a gate with the token before CMD starts, so that the
gate refuses earlier holders. A missing gate is created. If arming fails,
CMD is not started. 'holdfast gate arm --help' lists the kinds and places.
--arm alone does not fence what CMD writes directly, as with > or an S3 tool.

--schedule CRON runs CMD once for each occurrence among all hosts. Give it the
schedule of the crontab line or timer that starts run. The other hosts wait, at
most until the next occurrence, and exit with 0 if the run succeeded. CMD gets the
occurrence in HOLDFAST_OCCURRENCE. An operator's run also declares the job.

--once-for KEY runs CMD once for a key of your own, such as a date to backfill.
With either flag, 'holdfast lock get NAME' shows the runs, and CMD gets
HOLDFAST_ONCE_FOR and HOLDFAST_ATTEMPT. If CMD ends during an outage, run tries to
record the outcome for as long as the lease lasts, and says if it cannot.

--once-per is a minimum interval: it closes the lock, for all its users, for nine
tenths of the period from the grant. 'holdfast lock reopen NAME' opens it early.
A command that could not be started uses up no key and no period, but a server
reports its key as failed.

--engine uses a lock system that you already run, instead of 'holdfast serve':
  etcd://HOST:2379,HOST:2379,…[/PREFIX]   zk://HOST:2181,HOST:2181,…[/ROOT]
  postgres://HOST:5432/DATABASE           redis://HOST:6379[/DB]
  redlock://HOST,HOST,HOST,HOST,HOST[/DB]
USER:PASSWORD@ may precede the hosts; other users can read arguments, so put such
an address in HOLDFAST_ENGINE. --ca, --cert and --key apply to engines too. The
two Redis engines have no fencing tokens; --require-fencing refuses them.

After waiting for 3 s, run names the holder on stderr. It gives up if the service
refuses new work for 5 s or, without --wait, is unreachable for 5 s. If it loses
its place in the queue, it queues again. Locks are not reentrant: a nested run
that would wait forever for its own parent, or that has its key, is refused.

Limits: nothing is ended while holdfast run and its guardian process are both
paused (SIGSTOP, a frozen container, a sleeping machine). If both are killed at
once, a process that has only just left CMD's group can survive. Unless it is
root, holdfast cannot end another user's processes (sudo). Work handed to a daemon
(docker, systemd-run, ssh) is not a descendant. On macOS, CMD survives if both
processes are killed at once, and a daemon can escape. Where a late write would
do harm, use a gate.

`

const runExitHelp = `Exit codes:
  the command's own code, or 128+n if signal n ended it; except
  64       bad usage; nothing was started
  69       no server reachable, or no quorum; nothing was started
  75       not acquired: busy, not granted in time, closed by a key or by
           --once-per, in use with another --limit, or a limit of the service is
           reached; nothing was started (--conflict-exit-code N replaces 75 only
           if the lock is held or closed)
  79       the lock was lost while the command ran (lease expired, revoked,
           session ended, maximum hold), or just before; the command was ended
           or not started; the cause is on stderr
  126      the command is not executable; nothing was started
  127      the command was not found; nothing was started
  128+n    holdfast itself was ended by signal n before the command started
  1        arming or something else failed before the command started, or
           the file of --output could not be replaced`
