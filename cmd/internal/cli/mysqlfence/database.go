// Package mysqlfence fences a command's MySQL or MariaDB database, for "holdfast run --fence".
//
// Its relay reads a connection's ID from the server's greeting, records it in the gate over a
// control connection, and then only copies bytes. TLS and the login stay end to end. Safety
// does not depend on the relay running: the next holder's arming kills the recorded connections.
package mysqlfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
	"holdfast/internal/base/input"
	"holdfast/internal/base/input/dsn"
)

// A Database is the database of one --fence. Call Lookup and Open, and then Arm and Serve for each grant.
type Database struct {
	Variable string
	Report   func(text string)

	config     *mysql.Config
	relayHost  string
	socketPath string   // of the server
	recorder   recorder // set by Arm
	wasUsed    bool     // the last command has connected through the relay

	restoredBefore fence.Token // the token whose arming has found the gate restored
}

// Open checks the login. It installs nothing, because the present holder may be restoring the database.
func (d *Database) Open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	conn, _, err := connect(ctx, d.config)
	if err != nil {
		return d.explainLogin(err)
	}
	defer conn.Close()
	var hidesRollback bool
	err = conn.QueryRowContext(ctx, "SELECT IFNULL(@@socket, ''), NOT @@performance_schema AND NOT LOCATE('MariaDB', VERSION())").Scan(&d.socketPath, &hidesRollback)
	if hidesRollback {
		d.Report("warning: performance_schema is off, so a takeover cannot wait for the previous holder's rollback, whose rows stay locked meanwhile")
	}
	return err
}

// explainLogin names the quotes of a refused password. They cannot be removed, because they may be part of it.
func (d *Database) explainLogin(err error) error {
	const accessDenied = 1045
	refusal, ok := errors.AsType[*mysql.MySQLError](err)
	isQuoted := d.config.Passwd == os.Getenv("MYSQL_PWD") && input.IsQuoted(d.config.Passwd)
	if ok && refusal.Number == accessDenied && isQuoted {
		return fmt.Errorf("the quotes in MYSQL_PWD, which 'docker --env-file' keeps, were sent as part of it: %w", err)
	}
	return err
}

// Close deletes the relay's records if its connections have ended, and closes the control connection.
func (d *Database) Close() {
	_ = d.recorder.ifConnected(d.recorder.signOff) // or the next holder deletes them
	d.recorder.disconnect()
	d.recorder.promise.abandonCall()
}

// hostVariable stands for the environment variables of the mysql client.
const hostVariable = "MYSQL_HOST"

// Address returns the MySQL or MariaDB address in an environment variable, or "".
func Address(variable string) string {
	value := input.Clean(os.Getenv(variable))
	if variable == hostVariable && value != "" {
		port := cmp.Or(input.Getenv("MYSQL_TCP_PORT"), "3306")
		return "mysql://" + net.JoinHostPort(value, port) + "/" + url.PathEscape(os.Getenv("MYSQL_DATABASE"))
	} else if dsn.IsMySQL(value) {
		return value
	}
	return ""
}

// Lookup reads the database's variable. Its errors contain no password.
func (d *Database) Lookup() (err error) {
	// The command gets this variable as it is.
	if d.Variable == hostVariable && input.IsQuoted(os.Getenv("MYSQL_DATABASE")) {
		return fmt.Errorf("MYSQL_DATABASE: %w", input.ErrQuotes)
	}
	if _, _, err := net.SplitHostPort(input.Getenv(hostVariable)); err == nil && d.Variable == hostVariable {
		return errors.New("want only a host: put the port into MYSQL_TCP_PORT")
	}
	address := Address(d.Variable)
	d.config, err = dsn.ParseMariaDB(address)
	switch {
	case err != nil:
		return err
	case d.config.DBName == "":
		return errors.New("no database is named, in the address or for MYSQL_HOST in MYSQL_DATABASE")
	case d.config.Net == "unix":
		return errors.New("a Unix socket cannot be relayed, because the server would take every client for the user who runs holdfast; use a host and a port")
	}
	if d.relayHost, err = chooseRelayHost(d.config, address); err != nil {
		return err
	}
	d.config.TLSConfig = cmp.Or(d.config.TLSConfig, "preferred") // the command may configure TLS elsewhere
	return nil
}

// environ returns env with the variable pointing at a relay.
func (d *Database) environ(env []string, port string) []string {
	if d.Variable == hostVariable {
		return relay.Setenv(relay.Setenv(env, hostVariable, d.relayHost), "MYSQL_TCP_PORT", port)
	}
	return relay.Setenv(env, d.Variable, dsn.MySQLAt(Address(d.Variable), d.relayHost+":"+port))
}
