package pgrelay

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/input"
)

// libpqVariable stands for all of libpq's environment variables.
const libpqVariable = "PGHOST"

// A Target is the database that an environment variable names.
type Target struct {
	variable string
	address  address
	settings map[string]string // of the relay's connections, by libpq's keywords
	kept     []string          // the parameters that the program gets
	config   *pgconn.Config
	// declinedTLS says that the database was asked for TLS at the last Connect, and has none.
	declinedTLS atomic.Bool
}

// Lookup reads a variable of this process's environment. Its errors contain no password.
func Lookup(variable string) (t *Target, err error) {
	value := strings.TrimSpace(os.Getenv(variable))
	if value == "" && (variable != libpqVariable || os.Getenv("PGSERVICE") == "") {
		return nil, errors.New("the variable is not set, or is empty; export it with the database's address")
	}
	for _, name := range []string{"PGHOSTADDR", "PGSSLCRL", "PGSSLCRLDIR", "PGREQUIREPEER", "PGREQUIRESSL", "PGGSSENCMODE"} {
		if err := checkTransport(name, strings.TrimPrefix(name, "PG"), os.Getenv(name)); err != nil {
			return nil, err
		}
	}
	if err := checkTransport("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version", os.Getenv("PGSSLMINPROTOCOLVERSION")); err != nil {
		return nil, err
	}
	if variable == libpqVariable {
		if strings.Contains(value, "://") {
			return nil, errors.New("the value is a URL, but PGHOST takes a host name; put the URL into another variable")
		}
		value = ""
	}
	if t, err = newTarget(variable, value); err != nil {
		return nil, err
	}
	t.config, err = parseConfig(t.settings)
	return t, err
}

func newTarget(variable, value string) (*Target, error) {
	a, err := parseAddress(value)
	if err != nil {
		return nil, err
	}
	t := &Target{variable: variable, address: a, settings: map[string]string{}}
	maps.Copy(t.settings, a.location)
	return t, t.divide()
}

func parseConfig(settings map[string]string) (*pgconn.Config, error) {
	config, err := input.Postgres(keywords(settings), pgconn.ParseConfig)
	if invalid, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		invalid.ConnString = "" // pgconn does not promise to hide every password in it
		return nil, errors.New(strings.TrimPrefix(invalid.Error(), "cannot parse ``: "))
	}
	if err != nil {
		return nil, err
	}
	if config.Database == "" && config.User != "" {
		// The default is the user's name, and the password file is searched for it.
		return parseConfig(with(settings, "dbname", config.User))
	}
	delete(config.RuntimeParams, schemaKeyword)
	return config, nil
}

func with(settings map[string]string, key, value string) map[string]string {
	settings = maps.Clone(settings)
	settings[key] = value
	return settings
}

// DSN returns the address at which to open the gate. It may contain a password.
func (t *Target) DSN() string { return keywords(with(t.settings, "dbname", t.config.Database)) }

// Connect logs in as the relay does for a program. If the database declines TLS, the relay will
// too: a program that requires it must not be misled, and one that prefers it runs faster.
func (t *Target) Connect(ctx context.Context) (*pgconn.PgConn, error) {
	conn, err := connect(ctx, t.config.Copy())
	if err == nil {
		_, encrypted := conn.Conn().(*tls.Conn)
		t.declinedTLS.Store(t.config.TLSConfig != nil && !encrypted)
	}
	return conn, err
}

func (t *Target) usesService() bool {
	return cmp.Or(t.settings["service"], os.Getenv("PGSERVICE")) != ""
}

// secretGivesMore reports whether the rewritten address could give its reader access that
// the original would not. Programs such as psql take an address as an argument, which every
// local user can read, and the original may depend on a file or on the user's identity.
func (t *Target) secretGivesMore() bool {
	if t.variable == libpqVariable {
		return false
	}
	network, _ := pgconn.NetworkAddress(t.config.Host, t.config.Port)
	home, _ := os.UserHomeDir()
	_, noDefaultKey := os.Stat(home + "/.postgresql/postgresql.key")
	hasKey := cmp.Or(t.settings["sslkey"], os.Getenv("PGSSLKEY")) != "" || noDefaultKey == nil
	return t.settings["password"] == "" || network == "unix" || hasKey || t.usesService()
}

// overrides has the libpq variables that can make a program refuse the relay, each with the
// parameter that overrides it in an address.
var overrides = []struct{ variable, harmful, key, value string }{
	{"PGCHANNELBINDING", "require", "channel_binding", "disable"},
	{"PGREQUIREAUTH", "", "require_auth", "password"},
	{"PGSSLCERTMODE", "require", "sslcertmode", "allow"},
	{"PGSSLNEGOTIATION", "direct", "sslnegotiation", "postgres"},
	{"PGSSLROOTCERT", "system", "sslrootcert", ""},
}

// environ returns env with the variable pointing at a relay.
func (t *Target) environ(env []string, port, secret string) []string {
	if t.variable == libpqVariable {
		return t.libpqEnviron(env, port, secret)
	}
	if t.secretGivesMore() && !knowsPeers {
		env, secret = setenv(env, "PGPASSWORD", secret), ""
	}
	// libpq's variables stay, because the program's other connections may depend on them.
	parameters := slices.Clone(t.kept)
	if !t.address.isJDBC() {
		parameters = append(parameters, t.overrideVariables()...)
	}
	return setenv(env, t.variable, t.address.at(port, t.config.User, secret, t.config.Database, parameters))
}

// overrideVariables adds no parameter without need, because some drivers refuse libpq's.
func (t *Target) overrideVariables() (parameters []string) {
	plain := t.address.format("sslmode", "disable")
	if strings.HasSuffix(t.address.scheme, "+asyncpg") {
		plain = "ssl=disable"
	}
	inherited := cmp.Or(os.Getenv("PGSSLMODE"), os.Getenv("PGSSLROOTCERT"), os.Getenv("PGSERVICE"))
	if inherited != "" && inherited != "disable" && !slices.Contains(t.kept, plain) {
		parameters = append(parameters, plain)
	}
	for _, o := range overrides {
		if value := os.Getenv(o.variable); value != "" && (o.harmful == "" || value == o.harmful) {
			parameters = append(parameters, t.address.format(o.key, o.value))
		}
	}
	return parameters
}

func (t *Target) libpqEnviron(env []string, port, secret string) []string {
	env = unsetenv(env, "PGSERVICE") // a service's host would override PGHOST
	for _, o := range overrides {
		env = unsetenv(env, o.variable)
	}
	if os.Getenv("PGSSLMODE") != "" {
		env = setenv(env, "PGSSLMODE", "disable")
	}
	env = setenv(env, "PGHOST", loopback)
	env = setenv(env, "PGPORT", port)
	env = setenv(env, "PGDATABASE", t.config.Database)
	env = setenv(env, "PGUSER", t.config.User)
	return setenv(env, "PGPASSWORD", secret)
}

func unsetenv(env []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
}

func setenv(env []string, name, value string) []string {
	return append(unsetenv(env, name), name+"="+value)
}
