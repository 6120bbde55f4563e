//go:build integration

package commandtest

import (
	"fmt"
	"testing"

	"holdfast/internal/testkit/testutil"
)

// The relay took the first host that let it in, and SQLAlchemy's list counted as one host.
func TestFenceFindsThePrimaryAmongHosts(t *testing.T) {
	t.Parallel()
	s, primary := newPrivateShop(t)
	standby := primary.Standby(t)
	for i, form := range []string{
		"postgres://app@127.0.0.1:%d,127.0.0.1:%d/postgres",
		"postgresql://app@/postgres?host=127.0.0.1:%d&host=127.0.0.1:%d",
	} {
		url := fmt.Sprintf(form, standby.Port(), primary.Port())
		s.env = append(s.env, "HOLDFAST_ENGINE="+url, "DATABASE_URL="+url)
		s.fenced(psql + `-c "INSERT INTO item VALUES ('written')"`).expect(0)
		s.want("SELECT count(*) FROM item", fmt.Sprint(i+1))
	}
	s.env = append(s.env, fmt.Sprintf("DATABASE_URL=postgres://app@127.0.0.1:%d,127.0.0.1:%d/postgres", standby.Port(), primary.Standby(t).Port()))
	s.fenced("true").expect(1, "is a read-only standby")
}

// The relay looked for a host on which each session could write, and so refused a read-only one.
func TestFenceAdmitsReadOnlySessionsAmongHosts(t *testing.T) {
	t.Parallel()
	s, primary := newPrivateShop(t)
	standby, retired := primary.Standby(t), primary.Standby(t)
	db := testutil.OpenDB(t, "pgx", retired.DSN("postgres"))
	testutil.Must(db.ExecContext(t.Context(), "SELECT pg_promote()"))(t)
	testutil.Must(db.ExecContext(t.Context(), "ALTER ROLE app SET default_transaction_read_only = on"))(t)
	onPrimary := fmt.Sprintf(psql+`-c "SELECT 1 / (inet_server_port() = %d)::int"`, primary.Port())
	for _, ports := range [][]any{{primary.Port(), standby.Port()}, {standby.Port(), primary.Port()}, {retired.Port(), primary.Port()}} {
		s.env = append(s.env, fmt.Sprintf("DATABASE_URL=postgres://app@127.0.0.1:%d,127.0.0.1:%d/postgres", ports...))
		s.fenced(onPrimary).expect(0)
		s.fenced("export PGOPTIONS='-c default_transaction_read_only=on'; " + onPrimary).expect(0)
	}
}
