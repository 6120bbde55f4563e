//go:build integration

package main

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/cmd/internal/cli/exit"
)

// The advice was to run engine install, which grants no right on PostgreSQL's own objects.
func TestAdvisedGrantCuresADeniedSystemObject(t *testing.T) {
	t.Parallel()
	c := startRoleCluster(t)
	fenced := "run job --fence DATABASE_URL -- " + useDatabase(t)
	for i, test := range []struct {
		right, role, install, command string
		code                          int
	}{
		{"SELECT ON pg_stat_activity", "owner", "", "run job -- true", exit.Failure},
		{"SELECT ON pg_stat_activity", "owner", "", "engine install", exit.Failure},
		{"SELECT ON pg_stat_activity", "app", "--job-role app", fenced, exit.Failure},
		{"SELECT ON pg_proc", "app", "--job-role app", fenced, exit.Failure},
		{"SELECT ON pg_database", "app", "--job-role app", fenced, exit.Failure},
		{"SELECT ON pg_class", "app", "--job-role app", "lock list", exit.Failure},
	} {
		database := fmt.Sprint("shop", i)
		c.createDatabase(database)
		if test.install != "" {
			c.run(0, "owner", database, "engine install "+test.install)
		}
		c.exec(database, "REVOKE "+test.right+" FROM PUBLIC")
		refused := c.run(test.code, test.role, database, test.command).says("a superuser must grant this role " + test.right)
		if strings.Contains(refused.stderr.String(), "--job-role") {
			t.Errorf("%s: the advice includes an install: %s", test.command, refused.stderr)
		}
		c.exec(database, "GRANT "+test.right+" TO "+test.role)
		c.run(0, test.role, database, test.command)
	}
}
