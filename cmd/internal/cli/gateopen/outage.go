package gateopen

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/redis/go-redis/v9"

	"holdfast/fence"
	"holdfast/internal/mysqlsetup"
	"holdfast/internal/pgruns"
	"holdfast/internal/pgsetup"
)

// An Outage is the error of a gate whose database may be usable soon.
type Outage struct {
	Err error
	// IsStandby says that the server answers, but cannot be written. The address may also be wrong.
	IsStandby bool
}

// Error implements error.
func (o *Outage) Error() string { return o.Err.Error() }

// Unwrap returns Err.
func (o *Outage) Unwrap() error { return o.Err }

// MarkOutage wraps the error of a gate's database in an [Outage], if it is one.
func MarkOutage(err error) error {
	switch {
	case errors.Is(err, fence.ErrUndrained): // the database works, and another holder is in the way
		return err
	case isStandby(err):
		return &Outage{Err: err, IsStandby: true}
	case isAway(err):
		return &Outage{Err: err}
	}
	return err
}

// The error numbers of MySQL and MariaDB.
var (
	mysqlReadOnly = []uint16{
		1290, // an option such as read_only prevents the statement
		1836, // InnoDB is read-only
	}
	mysqlAway = []uint16{
		1040, // too many connections
		1047, // a Galera node is not ready
		1053, // shutting down
		1135, // no thread for the connection
		1203, // the server's limit of connections for each user
		1226, // this user's own limit
		1927, // MariaDB has killed the connection
		3032, // MySQL is in offline mode
	}
)

func isStandby(err error) bool {
	const readOnlyTransaction = "25006" // the server was demoted after the gate had been opened
	if refusal, ok := errors.AsType[*mysql.MySQLError](err); ok {
		// The gate's own check has one code for all settings that it refuses.
		return slices.Contains(mysqlReadOnly, refusal.Number) || strings.HasPrefix(refusal.Message, "ZHF30: "+mysqlsetup.ErrReadOnly.Error())
	}
	return errors.Is(err, pgsetup.ErrStandby) || errors.Is(err, mysqlsetup.ErrReadOnly) || pgsetup.SQLState(err) == readOnlyTransaction
}

func isAway(err error) bool {
	if refusal, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return slices.Contains(mysqlAway, refusal.Number)
	}
	if _, isLogin := errors.AsType[*pgconn.ConnectError](err); isLogin || pgsetup.SQLState(err) != "" {
		return pgruns.IsTemporary(err)
	}
	if _, ok := errors.AsType[redis.Error](err); ok {
		return redis.IsLoadingError(err) || redis.IsMaxClientsError(err)
	}
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Op != "remote error" // the server has refused the TLS handshake
	}
	broken := []error{context.DeadlineExceeded, io.EOF, io.ErrUnexpectedEOF, driver.ErrBadConn, mysql.ErrInvalidConn}
	return slices.ContainsFunc(broken, func(kind error) bool { return errors.Is(err, kind) })
}
