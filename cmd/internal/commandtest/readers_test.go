//go:build integration

package commandtest

import (
	"fmt"
	"strings"
	"testing"
)

// The gate's tables made pg_dump fail for a role that could read all the others.
func TestFirstRunKeepsTheBackupWorking(t *testing.T) {
	t.Parallel()
	for name, flag := range map[string]string{"fence": "--fence=DATABASE_URL", "arm": "--arm=postgres"} {
		t.Run(name, func(t *testing.T) {
			s := newShop(t)
			s.exec(fmt.Sprintf(`CREATE TABLE secret (id int);
CREATE ROLE backup_%[1]s LOGIN PASSWORD $$%[2]s$$; GRANT SELECT ON item, secret TO backup_%[1]s;
CREATE ROLE narrow_%[1]s LOGIN; GRANT SELECT ON item TO narrow_%[1]s`, s.name, password))
			s.setenv("HOLDFAST_DSN="+s.url("postgres"), "BACKUP_URL="+strings.Replace(s.url("postgres"), s.name, "backup_"+s.name, 1))
			s.run("true", flag).expect(0)
			s.sh(`pg_dump "$BACKUP_URL"`).expect(0, "COPY holdfast.holdfast_gate_mark")
			s.want("SELECT has_table_privilege('backup_"+s.name+"', 'holdfast.holdfast_gate_mark', 'INSERT, UPDATE, DELETE')", "false")
			s.want("SELECT has_schema_privilege('narrow_"+s.name+"', 'holdfast', 'USAGE')", "false")
			s.want("SELECT has_table_privilege('narrow_"+s.name+"', 'holdfast.holdfast_gate_mark', 'SELECT')", "false")
		})
	}
}
