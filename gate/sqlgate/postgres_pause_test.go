//go:build integration

package sqlgate_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast/gate/sqlgate"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// A pausingClient stops sending on all its connections just before one of its commits.
type pausingClient struct {
	commitsLeft atomic.Int32
	resume      chan struct{}
}

func (p *pausingClient) paused() bool { return p.commitsLeft.Load() <= 0 }

type pausingConn struct {
	net.Conn
	client *pausingClient
}

func (c pausingConn) Write(data []byte) (int, error) {
	if bytes.HasSuffix(data, []byte("commit\x00")) {
		c.client.commitsLeft.Add(-1)
	}
	if c.client.paused() {
		<-c.client.resume
	}
	return c.Conn.Write(data)
}

// Opening and arming take several transactions. The server must end each of them if its
// client is paused, or its row locks would keep out every successor.
func TestPostgresPauseBeforeAnyCommitBlocksNoSuccessor(t *testing.T) {
	t.Parallel()
	dsn := pgtest.Shared(t).Database(t)
	healthy := openPG(t, dsn)
	for commit := int32(1); ; commit++ {
		client := &pausingClient{resume: make(chan struct{})}
		client.commitsLeft.Store(commit)
		connection := testutil.Must(pgx.ParseConfig(dsn))(t)
		connection.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return pausingConn{conn, client}, err
		}
		db := stdlib.OpenDB(*connection)
		config := sqlgate.Config{Lock: "invoices", Schema: fmt.Sprint("pause_", commit), Bound: time.Second, Logger: slog.New(slog.DiscardHandler)}
		var armed atomic.Bool
		go func() {
			defer db.Close()
			// On a busy machine an attempt may exceed the short bound.
			for !armed.Load() && !client.paused() && t.Context().Err() == nil {
				gate, err := sqlgate.NewPostgres(t.Context(), db, config)
				armed.Store(err == nil && gate.Arm(t.Context(), token(33)) == nil)
			}
		}()
		testwait.Until(t, "the pause", func() bool { return client.paused() || armed.Load() })
		if !client.paused() {
			if commit < 5 {
				t.Fatalf("only %d commits were seen", commit-1)
			}
			return
		}
		t.Cleanup(func() { close(client.resume) })
		testwait.Until(t, fmt.Sprint("a successor of a client paused at commit ", commit), func() bool {
			gate, err := sqlgate.NewPostgres(t.Context(), healthy, config)
			return err == nil && gate.Arm(t.Context(), token(34)) == nil
		})
	}
}
