package pgtest

import "holdfast/internal/harness/proc"

// StartReplica starts a streaming standby of c. The caller calls Stop.
func (c *Cluster) StartReplica() (*Cluster, error) {
	return start(&Cluster{options: c.options, primary: c})
}

// copyPrimary fills the data directory from a base backup.
func (c *Cluster) copyPrimary() error {
	backup, err := proc.Find("pg_basebackup", "postgresql")
	if err != nil {
		return err
	}
	c.server.Args = []string{backup, "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-d", c.primary.DSN("postgres"), "-D", c.data()}
	return c.server.Run()
}
