//go:build integration

package commandtest

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"holdfast/internal/testkit/pgtest"
)

const namesQuotes = "which 'docker --env-file' keeps"

// docker --env-file keeps quotes, and --fence said that such a value is no address.
func TestQuotedAddresses(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	quoted := `"` + s.url("postgres") + `"`
	s.setenv("DATABASE_URL="+quoted, `HOLDFAST_SERVER="`+servers+`"`, "DIRECT="+s.url("postgres"))
	s.fenced(psql+joined).expect(0, "joined")
	s.sh(`holdfast run "$NAME" --fence DATABASE_URL -- psql "$DIRECT"`).expect(64, "direct address")
	s.setenv("HOLDFAST_SERVER=", "HOLDFAST_ENGINE="+quoted, "HOLDFAST_DSN="+quoted)
	s.sh(`holdfast lock list; holdfast gate sql install`).expect(0)

	s.setenv("COMMENTED=" + quoted + " # production")
	s.run("true", "--fence", "COMMENTED").expect(64, namesQuotes)
	s.sh(`HOLDFAST_ENGINE=$COMMENTED holdfast lock list`).expect(64, namesQuotes)
	s.sh(`HOLDFAST_DSN=$COMMENTED holdfast gate sql install`).expect(64, namesQuotes)
}

func TestQuotedLibpqVariables(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv(`PGHOST="localhost"`, fmt.Sprintf(`PGPORT="%d"`, postgres.Port()), `PGUSER="`+s.name+`"`,
		`PGDATABASE='`+s.name+`'`, `PGSSLMODE="require"`, "PGPASSWORD="+password)
	s.run("psql -X "+joined, "--fence", "PGHOST").expect(0, "joined")
	s.setenv(`PGPASSWORD="` + password + `"`)
	s.run("true", "--fence", "PGHOST").expect(1, "PGPASSWORD, "+namesQuotes)
}

func TestMySQLQuotedAddresses(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.setenv(`DATABASE_URL="`+s.url("mysql")+`"`, `MYSQL_HOST="127.0.0.1"`)
		s.fenced(`test -z "${DATABASE_URL##mysql://*}"`).expect(0)
		s.run(mysql+"-e 'SELECT 6 * 7'", "--fence", "MYSQL_HOST").expect(0, "42")
		for name, code := range map[string]int{"MYSQL_USER": 64, "MYSQL_DATABASE": 64, "MYSQL_PWD": 1} {
			script := fmt.Sprintf(`%[1]s="\"$%[1]s\"" holdfast run %s --fence MYSQL_HOST -- true`, name, s.name)
			s.sh(script).expect(code, name, namesQuotes)
		}
	})
}

const noUser = "the address has no user"

func (s *shop) useFlywayVariables() {
	s.setenv(fmt.Sprintf("FLYWAY_URL=jdbc:postgresql://localhost:%d/%s", postgres.Port(), s.name),
		"FLYWAY_USER="+s.name, "FLYWAY_PASSWORD="+password, "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
}

// The server's refusal named the system user, and nothing said where that came from.
func TestAddressWithoutAUser(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.useFlywayVariables()
	for _, command := range []string{`run "$NAME" --fence FLYWAY_URL -- true`, `lock list --engine "$FLYWAY_URL"`} {
		s.sh("holdfast "+command).expect(1, noUser, "set PGUSER and PGPASSWORD")
		s.sh("PGUSER=$FLYWAY_USER holdfast "+command).lacks(1, noUser)
		s.sh("PGUSER=$FLYWAY_USER PGPASSWORD=$FLYWAY_PASSWORD holdfast " + command).expect(0)
		s.sh(`FLYWAY_URL="$FLYWAY_URL?user=$NAME"; PGPASSWORD=$FLYWAY_PASSWORD holdfast ` + command).expect(0)
	}
}

// The test has a cluster of its own, because no other test may find a role for the system user.
func TestAddressOfTheSystemUser(t *testing.T) {
	t.Parallel()
	cluster, err := pgtest.Start()
	check(t, err)
	t.Cleanup(func() { check(t, cluster.Stop()) })
	s := newShop(t)
	admin, err := url.Parse(cluster.DSN("postgres"))
	check(t, err)
	own, parameters := *admin, admin.Query()
	parameters.Del("user")
	own.User, own.RawQuery = nil, parameters.Encode()
	s.setenv("ADMIN="+admin.String(), "DATABASE_URL="+own.String())
	s.fenced("true").expect(1, noUser, "does not exist")
	s.sh(`psql "$ADMIN" -Xqc "CREATE ROLE \"$(id -un)\" LOGIN SUPERUSER"`).expect(0)
	s.fenced(psql+joined).expect(0, "joined")
}

func TestPageFencesFlyway(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.useFlywayVariables()
	s.setenv(allowUnused)
	s.exec("DROP TABLE item")
	recipe := pageBlock(t, "docs/guides/fence-a-command.md", "--fence FLYWAY_URL")
	s.sh(strings.Replace(recipe, "flyway migrate", flywayMigrate, 1)).expect(0)
	s.want("SELECT count(*) FROM item", "1")
}

// A program may put its address on a command line, and the relay needs none of these.
func TestRelayedAddressHasNoSecretParameter(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv("DATABASE_URL=" + s.url("postgres") + "&oauth_client_secret=hunter2&scram_client_key=hunter2")
	s.fenced(`echo "$DATABASE_URL";`+psql+joined).expect(0, "joined")
}
