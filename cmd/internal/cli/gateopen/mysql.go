package gateopen

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/go-sql-driver/mysql"
	"github.com/spf13/cobra"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/gate/sqlgate"
	"holdfast/internal/base/input/dsn"
	"holdfast/internal/base/mysqlsetup"
)

const wantMySQL = "mysql://user:password@host:port/database"

var errNoMySQLTable = &mysql.MySQLError{Number: 1146}

// IsMySQL reports whether the flags select the kind mysql.
func (o *Flags) IsMySQL() bool { return o.kind == "mysql" }

// OpenMySQLDatabase connects to the database of --dsn, for a command that concerns all of its locks.
// With ofGate, it connects to the database that has its gate.
func OpenMySQLDatabase(cmd *cobra.Command, ofGate bool) (db *sql.DB, name string, err error) {
	place := flags.ValueOrEnv(cmd, DSNFlag)
	if place == "" {
		return nil, "", exit.Usagef("--dsn is missing: want %s", wantMySQL)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), remote.CallTimeout)
	defer cancel()
	return connectMySQL(ctx, place, ofGate)
}

func connectMySQL(ctx context.Context, place string, ofGate bool) (db *sql.DB, name string, err error) {
	config, err := parseMySQL(place)
	if err != nil {
		return nil, "", err
	}
	return ConnectMySQL(ctx, config, ofGate)
}

func parseMySQL(place string) (*mysql.Config, error) {
	config, err := dsn.ParseMariaDB(place)
	if err != nil {
		return nil, exit.Usagef("--dsn: %w", err)
	}
	if config.DBName == "" {
		return nil, exit.Usagef("--dsn names no database: want %s", wantMySQL)
	}
	return config, nil
}

// ConnectMySQL connects to the database of config, or with ofGate to the one that has its gate.
// It then refuses two gates, and an outdated one.
func ConnectMySQL(ctx context.Context, config *mysql.Config, ofGate bool) (db *sql.DB, name string, err error) {
	db, name = MySQLPool(config, ""), config.DBName
	if ofGate {
		name, err = mysqlsetup.Locate(ctx, db.QueryRowContext, name)
	}
	if ofGate && err == nil {
		err = mysqlsetup.Check(ctx, db.QueryRowContext, name)
	}
	if _, isRefusal := errors.AsType[*mysqlsetup.Refusal](err); isRefusal {
		return nil, "", errors.Join(err, db.Close())
	}
	if err == nil {
		db.Close()
		db = MySQLPool(config, name)
		err = db.PingContext(ctx)
	}
	if err != nil {
		return nil, "", errors.Join(fmt.Errorf("connect to the database at %s: %w", config.Addr, err), db.Close())
	}
	return db, name, nil
}

// MySQLPool returns a pool for a database of the server, or for none. It does not connect yet.
func MySQLPool(server *mysql.Config, database string) *sql.DB {
	config := server.Clone()
	config.DBName = database
	config.Params = map[string]string{"autocommit": "1"} // the server's default may differ
	connector, _ := mysql.NewConnector(config)           // parsing the address has made the same checks
	return sql.OpenDB(connector)
}

func openMySQL(ctx context.Context, p Config) (Gate, func(), error) {
	if p.Slots > 1 && p.Slots < MaxSlots { // lock revoke passes MaxSlots for any lock
		return nil, nil, exit.Usagef("the MySQL gate supports one exclusive holder, and the lock has %d permits", p.Slots)
	}
	lookup, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	server, err := parseMySQL(p.Place)
	if err != nil {
		return nil, nil, err
	}
	db, name, err := ConnectMySQL(lookup, server, true)
	if err != nil {
		return nil, nil, err
	}
	if !p.Create {
		if err := findMySQLGate(lookup, db, name, p); err != nil {
			return nil, nil, errors.Join(err, db.Close())
		}
	}
	config := sqlgate.Config{Lock: p.Lock, Name: "mysql", Logger: slog.New(mysqlNotices{slog.DiscardHandler})}
	if p.Unique || p.Slots == MaxSlots { // gate arm and lock revoke hold no lease that would end the wait
		config.Bound = sqlgate.DefaultBound
	}
	g, err := sqlgate.NewMySQL(ctx, db, config)
	// NewMySQL cannot know that the pool's database is only for the gate.
	if errors.Is(err, mysqlsetup.ErrNoGate) && name != server.DBName {
		err = sqlgate.InstallMySQL(ctx, db)
		if err == nil {
			g, err = sqlgate.NewMySQL(ctx, db, config)
		}
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}

// mysqlNotices prints the warnings of the MySQL gate that no error repeats.
type mysqlNotices struct{ slog.Handler }

func (mysqlNotices) Enabled(context.Context, slog.Level) bool { return true }

func (mysqlNotices) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "obstacle" { // arming waits for it
			fmt.Fprintf(os.Stderr, "warning: mysql: %s\n", r.Message)
		}
	}
	return nil
}

// findMySQLGate fails unless the gate is installed. Only arming accepts a lock that is new to it.
func findMySQLGate(ctx context.Context, db *sql.DB, name string, p Config) error {
	var known bool
	// The MariaDB gate has no holdfast_gate_writer.
	err := db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM holdfast_gate LEFT JOIN holdfast_gate_writer USING (lock_name) WHERE lock_name = ?)`, p.Lock).Scan(&known)
	if errors.Is(err, errNoMySQLTable) {
		return fmt.Errorf("%w in database %s", errNoGate, name)
	}
	if err == nil && !known && !p.Unique {
		return fmt.Errorf("%w for this lock in database %s, because no holder has armed it yet", errNoGate, name)
	}
	return err
}

func openMariaDB(ctx context.Context, p Config) (Gate, func(), error) {
	lookup, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	db, name, err := connectMySQL(lookup, p.Place, false)
	if err != nil {
		return nil, nil, err
	}
	// Opening the gate reports any other error.
	err = db.QueryRowContext(lookup, `SELECT 1 FROM holdfast_gate WHERE lock_name = ?`, p.Lock).Scan(new(int))
	if !p.Create && (errors.Is(err, errNoMySQLTable) || errors.Is(err, sql.ErrNoRows)) {
		return nil, nil, errors.Join(fmt.Errorf("%w in database %s", errNoGate, name), db.Close())
	}
	g, err := sqlgate.NewMariaDB(ctx, db, sqlgate.Config{Lock: p.Lock, Name: "mariadb", Slots: p.Slots, AllowShared: true, Logger: DiscardLogger()})
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return g, func() { db.Close() }, nil
}
