package mysqlfence

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/relay"
	"holdfast/fence"
	"holdfast/internal/sleep"
)

// A recorder keeps a relay's records in the gate. If the command locks or replaces the gate's
// tables, as a dump and its restore do, connections have no record. The next holder then waits
// until the records are complete again, or the control connection is gone.
type recorder struct {
	config *mysql.Config
	gate   string // the quoted name of its database
	token  fence.Token

	mu       sync.Mutex
	control  *sql.Conn // nil while it is lost
	socket   *greetedConn
	started  string          // the start of the server to which the IDs belong
	open     map[uint32]bool // the connections that are not known to be gone
	obstacle error           // why the records are incomplete
}

// mustWait reports whether a table is locked, or a connection has not ended yet.
func mustWait(err error) bool { return errors.Is(err, &mysql.MySQLError{Number: 1205}) }

// isStale reports whether the gate has seen a newer token.
func isStale(err error) bool { return err != nil && strings.Contains(err.Error(), "stale token") }

// call calls a procedure with the lock, the token and further arguments.
func (r *recorder) call(ctx context.Context, procedure, more string) error {
	_, err := r.control.ExecContext(ctx, fmt.Sprintf("CALL %s.%s(x'%x', x'%x'%s)", r.gate, procedure, r.token.Lock, r.token.String(), more))
	return err
}

// do restores the control connection and the records if it can, and then calls work, if any.
func (r *recorder) do(work func(context.Context) error) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), relay.LoginTimeout)
	defer cancel()
	// After a failover, the former primary may still answer.
	if r.control == nil || r.control.QueryRowContext(ctx, "SELECT 1 FROM DUAL WHERE CONCAT(@@read_only) IN ('0', 'OFF')").Scan(new(int)) != nil {
		if err := r.reconnect(ctx); err != nil {
			r.disconnect()
			return err
		}
	} else if mustWait(r.obstacle) {
		r.recordAll(ctx)
	}
	if work == nil {
		return nil
	}
	return work(ctx)
}

func (r *recorder) reconnect(ctx context.Context) error {
	r.disconnect()
	control, socket, err := connect(ctx, r.config)
	if err != nil {
		return err
	}
	former, started := r.socket, ""
	r.control, r.socket = control, socket
	_, err = r.control.ExecContext(ctx, "SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1")
	if err := cmp.Or(err, r.call(ctx, "holdfast_join", ""), r.control.QueryRowContext(ctx, "SELECT @holdfast_started").Scan(&started)); err != nil {
		return err
	}
	if started != r.started {
		r.started, r.open = started, map[uint32]bool{}
	} else {
		_ = r.dismiss(ctx, former.id) // it may still hold its named locks
	}
	r.recordAll(ctx)
	return r.obstacle
}

func (r *recorder) disconnect() {
	if r.control != nil {
		r.control.Close()
		r.control = nil
	}
}

// dismiss ends a statement that the program has left running, and deletes the connection's record.
func (r *recorder) dismiss(ctx context.Context, id uint32) error {
	err := r.call(ctx, "holdfast_dismiss", fmt.Sprint(", ", id))
	if err == nil {
		delete(r.open, id)
	}
	return err
}

// end repeats dismiss briefly, for a connection of a start of the server. It does not reconnect,
// so that a silent server delays only the first of many.
func (r *recorder) end(started string, id uint32) {
	attempt := func() (again bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), relay.LoginTimeout)
		defer cancel()
		return r.control != nil && started == r.started && id != 0 && mustWait(r.dismiss(ctx, id))
	}
	for deadline := time.Now().Add(2 * time.Second); attempt() && time.Now().Before(deadline); {
		sleep.For(context.Background(), 5*time.Millisecond)
	}
}

func (r *recorder) recordAll(ctx context.Context) {
	remaining := len(r.open)
	r.obstacle = r.call(ctx, "holdfast_admit", fmt.Sprintf(", %d, %t", r.socket.id, remaining == 0))
	for id := range r.open {
		if remaining--; r.obstacle == nil {
			r.obstacle = r.call(ctx, "holdfast_admit", fmt.Sprintf(", %d, %t", id, remaining == 0))
		}
	}
}

// A greetedConn is a connection whose greeting has arrived, and is still unread.
type greetedConn struct {
	net.Conn
	in *bufio.Reader
	id uint32 // 0 if the server has refused the connection
}

func (c *greetedConn) Read(p []byte) (int, error) { return c.in.Read(p) }

// dial waits for the server's greeting, which has the connection's ID, and precedes TLS.
func dial(ctx context.Context, address string) (*greetedConn, error) {
	conn, err := (&net.Dialer{Timeout: relay.LoginTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	_ = conn.SetReadDeadline(time.Now().Add(relay.LoginTimeout)) // fails only if conn is closed
	c := &greetedConn{Conn: conn, in: bufio.NewReader(conn)}
	const headerSize, protocolVersion = 4, 10
	packet, err := c.in.Peek(headerSize + 1)
	if err == nil && packet[headerSize] == protocolVersion {
		packet, err = c.in.Peek(headerSize + int(binary.LittleEndian.Uint16(packet)))
		if _, rest, _ := bytes.Cut(packet[headerSize:], []byte{0}); len(rest) >= 4 { // after the server's version
			c.id = binary.LittleEndian.Uint32(rest)
		}
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, conn.SetReadDeadline(time.Time{})
}

// connect logs in to no database. It refuses a proxy that invents IDs, which KILL would apply to other clients.
func connect(ctx context.Context, server *mysql.Config) (conn *sql.Conn, socket *greetedConn, err error) {
	config := server.Clone()
	config.DialFunc = func(ctx context.Context, _, address string) (_ net.Conn, err error) {
		socket, err = dial(ctx, address)
		return socket, err
	}
	pool := gateopen.MySQLPool(config, "")
	defer pool.Close() // this leaves a connection in use open
	if conn, err = pool.Conn(ctx); err != nil {
		return nil, nil, err
	}
	var id uint64 // ProxySQL would answer a bare SELECT CONNECTION_ID() itself.
	if err = conn.QueryRowContext(ctx, "SELECT 0 + CONNECTION_ID()").Scan(&id); err == nil && id != uint64(socket.id) {
		err = errors.New("the address leads to a proxy that has connection IDs of its own, so the next holder could not end the command's connections; use the database's direct address")
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, socket, nil
}
