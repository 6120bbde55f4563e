//go:build integration

package java_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

// A pair is a primary and its synchronous standby, which demand TLS and a password.
type pair struct {
	mu      sync.Mutex
	primary *pgtest.Cluster
	standby *pgtest.Cluster
}

// servePair returns the address at which the class DatabasePair starts and damages a pair.
// Each answer is the pair's list of hosts.
func servePair(t *testing.T) string {
	p := &pair{}
	mux := http.NewServeMux()
	for name, action := range map[string]func() error{"start": p.start, "restart": p.restart, "fail-over": p.failOver} {
		mux.HandleFunc("POST /"+name, func(w http.ResponseWriter, _ *http.Request) {
			p.mu.Lock()
			defer p.mu.Unlock()
			if err := action(); err != nil {
				t.Errorf("the pair's %s: %v", name, err)
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
			fmt.Fprintf(w, "127.0.0.1:%d,127.0.0.1:%d", p.primary.Port(), p.standby.Port())
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(func() {
		server.Close()
		testutil.Check(t, p.stop())
	})
	return server.URL
}

// start replaces the pair.
func (p *pair) start() (err error) {
	if err = p.stop(); err != nil {
		return err
	}
	if p.primary, err = pgtest.Start(); err != nil {
		return err
	}
	if _, err = p.primary.Secure(); err != nil {
		return err
	}
	if p.standby, err = p.primary.StartReplica(); err != nil {
		return err
	}
	db, err := sql.Open("pgx", p.primary.DSN("postgres"))
	if err != nil {
		return err
	}
	defer db.Close()
	for _, statement := range []string{
		"ALTER ROLE postgres PASSWORD 'postgres'",
		"ALTER SYSTEM SET wal_keep_size = '256MB'",
		"ALTER SYSTEM SET synchronous_standby_names = '*'",
		"SELECT pg_reload_conf()",
	} {
		if _, err := db.ExecContext(context.Background(), statement); err != nil {
			return err
		}
	}
	return nil
}

// restart crashes the primary, and starts it again.
func (p *pair) restart() error {
	if err := p.primary.End(); err != nil {
		return err
	}
	return p.primary.Run()
}

func (p *pair) failOver() error {
	if err := p.primary.End(); err != nil {
		return err
	}
	return p.standby.Promote()
}

func (p *pair) stop() (err error) {
	for _, cluster := range []*pgtest.Cluster{p.standby, p.primary} {
		if cluster != nil {
			err = errors.Join(err, cluster.Stop())
		}
	}
	p.primary = nil
	p.standby = nil
	return err
}
