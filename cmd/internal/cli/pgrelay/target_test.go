package pgrelay

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// useEnv replaces libpq's variables and files for one test.
func useEnv(t testing.TB, env ...string) {
	t.Setenv("HOME", t.TempDir())
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "PG") {
			t.Setenv(name, "")
		}
	}
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv(name, value)
	}
}

func lookup(t *testing.T, variable string, env ...string) *Target {
	t.Helper()
	useEnv(t, env...)
	target, err := Lookup(variable)
	if err != nil {
		t.Fatal(err)
	}
	return target
}

func TestAddressForms(t *testing.T) {
	for _, c := range []struct{ given, relay, program string }{
		{"postgres://u:p%2Fw@db:6/shop?sslmode=verify-full&channel_binding=require&schema=a%20b&x-migrations-table=m",
			"channel_binding=require dbname=shop host=db password=p/w port=6 sslmode=verify-full user=u",
			"postgres://u:S@127.0.0.1:1/shop?sslmode=disable&schema=a%20b&x-migrations-table=m"},
		{"postgresql+asyncpg://u:p@w@db/shop?ssl=verify-full",
			"dbname=shop host=db password='p@w' sslmode=verify-full user=u", "postgresql+asyncpg://u:S@127.0.0.1:1/shop"},
		{"jdbc:postgresql://a:1,[::1]:2/shop?user=u&password=p+w&ssl=true&currentSchema=s&targetServerType=primary",
			"dbname=shop host='a,::1' password='p w' port='1,2' sslmode=verify-full target_session_attrs=primary user=u",
			"jdbc:postgresql://127.0.0.1:1/shop?user=u&password=S&currentSchema=s"},
		{"postgres://u:p@db/shop?sslaccept=strict&holdfast_schema=g&options=-c%20a.b%3D1",
			"dbname=shop holdfast_schema=g host=db options='-c a.b=1' password=p sslmode=verify-full user=u",
			"postgres://u:S@127.0.0.1:1/shop?options=-c%20a.b%3D1"},
		// A host that stayed in the query would lead the program past the relay.
		{"postgres://u:p@/?%68ost=db&port=7&dbname=a%2Fb\n", "dbname=a/b host=db password=p port=7 user=u", "postgres://u:S@127.0.0.1:1/a%2Fb"},
		{"postgis://u:p@db", "dbname=u host=db password=p user=u", "postgis://u:S@127.0.0.1:1/u"},
		{`host=db user = u password='p \'w' dbname=shop application_name=a\ b TimeZone=UTC`, `dbname=shop host=db password='p \'w' user=u`,
			"dbname=shop host=127.0.0.1 port=1 user=u password=S application_name='a b' TimeZone=UTC"},
	} {
		target := lookup(t, "URL", "URL="+c.given)
		if got := target.DSN(); got != c.relay {
			t.Errorf("%s\nrelay: %s\n want: %s", c.given, got, c.relay)
		}
		if got := target.environ([]string{"URL=" + c.given}, "1", "S"); !slices.Equal(got, []string{"URL=" + c.program}) {
			t.Errorf("%s\nprogram: %s\n   want: %s", c.given, got, c.program)
		}
	}
}

func TestBadAddressesHideThePassword(t *testing.T) {
	for given, want := range map[string]string{
		" ":                                 "not set",
		"hunter2":                           "not a PostgreSQL address",
		"redis://:hunter2@db":               "not a PostgreSQL address",
		"Host=db;Password=hunter2":          "not a PostgreSQL address",
		"host=db password='hunter2":         "not a PostgreSQL address",
		"mysql+pymysql://u:hunter2@db/shop": "MySQL",
		"jdbc:mariadb://db/shop?password=hunter2":   "MySQL",
		"u:hunter2@tcp(db)/shop":                    "MySQL",
		"postgres://u:hunter2%@db/shop":             "malformed",
		"postgres://u:1/hunter2@db/shop":            "malformed",
		"postgres://u:1/a?hunter2@db/shop":          "malformed",
		"postgres://u:hunter2":                      "malformed",
		"postgres://db/shop&password=hunter2":       "malformed",
		"postgres://u:a'hunter2@db:99999/shop":      "invalid port",
		"postgres://u:hunter2@db/shop?sslmode=x":    "sslmode is invalid",
		"postgres://u:hunter2@db/shop?sslcrl=f":     `"sslcrl"`,
		"postgres://u:hunter2@db/shop?hostaddr=::1": `"hostaddr"`,
	} {
		useEnv(t, "URL="+given)
		if _, err := Lookup("URL"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q and no password", given, err, want)
		}
	}
}

func TestLibpqVariables(t *testing.T) {
	env := []string{"PGHOST=db", "PGUSER=u", "PGPASSWORD=p", "PGSSLMODE=verify-full", "PGCHANNELBINDING=require", "PGAPPNAME=a"}
	got := strings.Join(lookup(t, "PGHOST", env...).environ(env, "1", "S"), " ")
	if want := "PGAPPNAME=a PGSSLMODE=disable PGHOST=127.0.0.1 PGPORT=1 PGDATABASE=u PGUSER=u PGPASSWORD=S"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	// Beside a URL they also protect the program's other connections.
	target := lookup(t, "URL", append(env, "URL=postgres://u:p@db/shop")...)
	want := append(env, "URL=postgres://u:S@127.0.0.1:1/shop?sslmode=disable&channel_binding=disable")
	if got := target.environ(env, "1", "S"); !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}

	t.Setenv("PGHOSTADDR", "::1")
	if _, err := Lookup("URL"); err == nil {
		t.Error("PGHOSTADDR would lead the program past the relay")
	}
}
