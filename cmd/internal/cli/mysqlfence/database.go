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
	"strings"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
	"holdfast/internal/input/dsn"
	"holdfast/internal/mysqlsetup"
)

// A Database is the database of one --fence. Call Lookup and Open, and then Arm and Serve for each grant.
type Database struct {
	Variable string
	Report   func(text string)

	config     *mysql.Config
	socketPath string   // of the server
	recorder   recorder // set by Arm
	suspects   string   // the IDs of the connections for which checkRestored still waits
}

// Open checks the login. It installs nothing, because the present holder may be restoring the database.
func (d *Database) Open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	conn, _, err := connect(ctx, d.config)
	if err != nil {
		return err
	}
	defer conn.Close()
	var hidesRollback bool
	err = conn.QueryRowContext(ctx, "SELECT IFNULL(@@socket, ''), NOT @@performance_schema AND NOT LOCATE('MariaDB', VERSION())").Scan(&d.socketPath, &hidesRollback)
	if hidesRollback {
		d.Report("warning: performance_schema is off, so a takeover cannot wait for the previous holder's rollback, whose rows stay locked meanwhile")
	}
	return err
}

// Close closes the control connection.
func (d *Database) Close() { d.recorder.disconnect() }

// Arm arms the gate, after it has installed it if necessary. Repeat it after [fence.ErrUndrained].
func (d *Database) Arm(ctx context.Context, token fence.Token) error {
	d.Close()
	gate, err := d.armGate(ctx, token, false)
	// MySQL never ends a TLS handshake that has stalled, so this obstacle may not go away by itself.
	if blocked, ok := errors.AsType[*fence.UndrainedError](err); ok && strings.HasSuffix(blocked.By, "logging in") {
		blocked.By, blocked.Err = blocked.By+" (ending it needs CONNECTION_ADMIN, or the end of the earlier holdfast run)", nil
	}
	if err != nil {
		return err
	}
	d.recorder = recorder{config: d.config, gate: mysqlsetup.Quote(gate), token: token}
	return d.recorder.do(nil)
}

// isCurrent asks whether a gate has its seven tables, and the nine procedures that know of relays.
const isCurrent = `SELECT (SELECT COUNT(*) FROM information_schema.TABLES WHERE table_schema = DATABASE() AND LOCATE('holdfast_gate', table_name) = 1) >= 7
AND COUNT(*) >= 9 FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_comment LIKE 'holdfast revision %' AND SUBSTRING(routine_comment, 19) >= 4`

// armGate returns the gate's database. With isRestored, it takes over a gate from a dump of another domain.
func (d *Database) armGate(ctx context.Context, token fence.Token, isRestored bool) (string, error) {
	db, name, err := gateopen.ConnectMySQL(ctx, d.config, true)
	if err != nil {
		return "", err
	}
	defer db.Close()
	var ok bool
	if err := db.QueryRowContext(ctx, isCurrent).Scan(&ok); err != nil || !ok {
		if _, err := db.ExecContext(ctx, "CALL holdfast_check(FALSE)"); errors.Is(err, &mysql.MySQLError{Number: 1370}) {
			return "", fmt.Errorf("this user needs EXECUTE on database %q: %w", name, err)
		}
		if err := sqlgate.InstallMySQL(ctx, db); err != nil {
			return "", fmt.Errorf("the gate in database %q is missing or outdated: %w", name, err)
		}
		d.Report(fmt.Sprintf("installed the missing or outdated gate in database %q, so an earlier holder's connections may remain", name))
		if name == d.config.DBName {
			d.Report(fmt.Sprintf(`if the gate disturbs a tool such as Flyway, dbmate or Alembic, move it to database %q: see "A separate database" in docs/gates/mysql.md`, name+mysqlsetup.Suffix))
		}
	}
	gate, err := sqlgate.NewMySQL(ctx, db, sqlgate.Config{Lock: token.Lock, Name: "mysql", Bound: sqlgate.DefaultBound, Logger: gateopen.DiscardLogger()})
	if err == nil && !isRestored {
		err = d.checkRestored(ctx, db, token)
	}
	if err != nil {
		return "", err
	}
	if s, err := gate.Show(ctx); isRestored && err == nil && s.Active != token.Domain && s.Active != (fence.Domain{}) {
		return name, gate.Move(ctx, fence.Move{From: s.Active, Expected: s.Tokens(s.Active), To: token.Domain, Token: token})
	}
	return name, gate.Arm(ctx, token)
}

// hostVariable stands for the environment variables of the mysql client.
const hostVariable = "MYSQL_HOST"

// Address returns the MySQL or MariaDB address in an environment variable, or "".
func Address(variable string) string {
	value := strings.TrimSpace(os.Getenv(variable))
	if variable == hostVariable && value != "" {
		return "mysql://" + net.JoinHostPort(value, cmp.Or(os.Getenv("MYSQL_TCP_PORT"), "3306")) + "/" + url.PathEscape(os.Getenv("MYSQL_DATABASE"))
	} else if dsn.IsMySQL(value) {
		return value
	}
	return ""
}

// Lookup reads the database's variable. Its errors contain no password.
func (d *Database) Lookup() (err error) {
	switch d.config, err = dsn.ParseMariaDB(Address(d.Variable)); {
	case err != nil:
		return err
	case d.config.DBName == "":
		return errors.New("no database is named, in the address or for MYSQL_HOST in MYSQL_DATABASE")
	case d.config.Net == "unix":
		return errors.New("a Unix socket cannot be relayed, because the server would take every client for the user who runs holdfast; use a host and a port")
	case d.config.TLS != nil && !d.config.TLS.InsecureSkipVerify && d.config.TLS.ServerName != relay.Loopback:
		return errors.New("the address verifies the server's host name, but the command will connect to 127.0.0.1; verify only the authority, with ssl-mode=VERIFY_CA and ssl-ca or the driver's equivalent")
	}
	d.config.TLSConfig = cmp.Or(d.config.TLSConfig, "preferred") // the command may configure TLS elsewhere
	return nil
}

// environ returns env with the variable pointing at a relay.
func (d *Database) environ(env []string, port string) []string {
	if d.Variable == hostVariable {
		return relay.Setenv(relay.Setenv(env, hostVariable, relay.Loopback), "MYSQL_TCP_PORT", port)
	}
	return relay.Setenv(env, d.Variable, dsn.MySQLAt(Address(d.Variable), relay.Loopback+":"+port))
}
