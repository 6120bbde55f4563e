package pgtest

import (
	"os"

	"holdfast/internal/harness/proc"
)

// StartReplica starts a streaming standby of c. The caller calls Stop.
func (c *Cluster) StartReplica() (*Cluster, error) {
	return start(&Cluster{options: c.options, primary: c})
}

// Rejoin ends the server, discards its data, and starts it on the same port as a streaming
// standby of primary.
func (c *Cluster) Rejoin(primary *Cluster) error {
	if err := c.End(); err != nil {
		return err
	}
	if err := os.RemoveAll(c.data()); err != nil {
		return err
	}
	c.primary = primary
	if err := c.copyPrimary(); err != nil {
		return err
	}
	return c.Run()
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
