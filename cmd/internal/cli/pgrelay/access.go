package pgrelay

import (
	"cmp"
	"crypto/subtle"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"holdfast/cmd/internal/cli/sockets"
)

// SQLSTATEs of the relay's own refusals.
const (
	stateConnectionFailure = "08006"
	stateRejected          = "08004"
	stateInvalidPassword   = "28P01"
)

// maintenanceDatabases are where programs connect to create or drop their own database.
var maintenanceDatabases = []string{"postgres", "template1"}

func refusal(state, format string, args ...any) error {
	return &pgconn.PgError{Severity: "FATAL", Code: state, Message: "holdfast: " + fmt.Sprintf(format, args...)}
}

// authorize returns the settings with which to log in to the database for l.
func (t *Target) authorize(l login, secret string, ownUser func() bool) (config *pgconn.Config, err error) {
	asked := l.startup.Parameters
	hasSecret := subtle.ConstantTimeCompare([]byte(l.password), []byte(secret)) == 1
	sameRole := asked["user"] == t.config.User
	secretSuffices := hasSecret && sameRole && !(sockets.Known && t.secretGivesMore())
	if !secretSuffices && !ownUser() {
		if hasSecret {
			return nil, refusal(stateInvalidPassword, "the relay accepts this login only from the operating system user that runs holdfast")
		}
		return nil, refusal(stateInvalidPassword, "password authentication failed at the relay")
	}
	database := cmp.Or(asked["database"], asked["user"])
	if database != t.config.Database && !slices.Contains(maintenanceDatabases, database) {
		return nil, refusal(stateRejected, "only database %q is fenced, and the command asked for %q; name that database in its own variable, or in PGDATABASE", t.config.Database, database)
	}
	config = t.config.Copy()
	config.Database = database
	if !sameRole {
		// The password file may have an entry for this role.
		if config, err = parseConfig(with(with(t.Settings, "dbname", database), "user", asked["user"])); err != nil {
			return nil, err
		}
	}
	if t.selectsHost {
		config.ValidateConnect = t.checkHost
	}
	if !hasSecret {
		// The program has a password of its own, which counts only if the database checks it.
		if l.password != config.Password || l.password == "" {
			config.RequireAuth = cmp.Or(config.RequireAuth, "password,md5,scram-sha-256")
		}
		config.Password = l.password
	}
	if _, encrypted := l.conn.(*tls.Conn); encrypted && config.TLSConfig != nil {
		// The program may require TLS where the address only prefers it.
		config.Fallbacks = slices.DeleteFunc(config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.TLSConfig == nil })
	}
	// The program sends its own settings, except those of a service, which it no longer reads.
	if !t.usesService() {
		clear(config.RuntimeParams)
	}
	maps.Copy(config.RuntimeParams, asked)
	// Version 3.2 differs only in allowing a longer cancel key.
	config.MinProtocolVersion, config.MaxProtocolVersion = "3.0", "3.0"
	if l.startup.ProtocolVersion == pgproto3.ProtocolVersion32 {
		config.MaxProtocolVersion = "3.2"
	}
	return config, nil
}
