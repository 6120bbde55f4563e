package mysqlfence

import (
	"bufio"
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"net"
	"time"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/cmd/internal/cli/relay"
)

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
	c.id, err = peekConnectionID(c.in)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, conn.SetReadDeadline(time.Time{})
}

var errNoGreeting = errors.New("the server has not sent a MySQL greeting with a connection ID; check the host and the port")

// peekConnectionID returns the ID in the first packet, or 0 if that is the server's refusal. Anything
// else is an error, because the relay cannot record a connection without an ID.
func peekConnectionID(in *bufio.Reader) (uint32, error) {
	const headerSize, protocolVersion, refusal = 4, 10, 0xff
	packet, err := in.Peek(headerSize + 1)
	switch {
	case err != nil:
		return 0, err
	case packet[headerSize] == refusal:
		return 0, nil
	case packet[headerSize] != protocolVersion:
		return 0, errNoGreeting
	}
	packet, err = in.Peek(headerSize + int(binary.LittleEndian.Uint16(packet)))
	if err != nil {
		return 0, err
	}
	_, rest, _ := bytes.Cut(packet[headerSize:], []byte{0}) // after the server's version
	if len(rest) < 4 || binary.LittleEndian.Uint32(rest) == 0 {
		return 0, errNoGreeting
	}
	return binary.LittleEndian.Uint32(rest), nil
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
