// This example is a service with one leader, which gives each order an invoice. Every replica
// accepts orders, and the followers forward them to the leader.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"os"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/elect"
	"holdfast/fence"
	"holdfast/gate/sqlgate"
)

const election, timeout = "billing", 5 * time.Second

var (
	locks  = flag.String("locks", "127.0.0.1:7433", "Holdfast servers, postgres://… or etcd://…")
	dsn    = flag.String("dsn", "postgres:///postgres", "PostgreSQL database of the orders")
	listen = flag.String("listen", "127.0.0.1:8080", "address at which the other replicas reach this one")
	ttl    = flag.Duration("ttl", holdfast.DefaultTTL, "session TTL")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	signalled := ctx.Err() != nil
	stop()
	if !signalled {
		slog.Error("exiting", "error", err)
		os.Exit(1)
	}
}

type replica struct {
	db        *sql.DB
	gate      *sqlgate.Postgres
	candidate *elect.Elector
	leader    atomic.Pointer[elect.Primary]
	wake      chan struct{} // receives after each new order
}

func run(ctx context.Context) (err error) {
	r := &replica{wake: make(chan struct{}, 1)}
	if r.db, err = sql.Open("pgx", *dsn); err != nil {
		return err
	}
	defer r.db.Close()
	r.db.SetMaxOpenConns(10)
	if r.gate, err = sqlgate.NewPostgres(ctx, r.db, sqlgate.Config{Lock: election}); err != nil {
		return err
	}
	// The label tells the followers where the leader is.
	locker, disconnect, err := connect(ctx, *locks, holdfast.Options{Label: *listen, TTL: *ttl, Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer disconnect()
	r.candidate, err = elect.New(locker, election, &elect.Options{Acquire: []holdfast.AcquireOption{holdfast.Arm(r.gate)}})
	if err != nil {
		return err
	}

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	server := &http.Server{Addr: *listen, Handler: http.TimeoutHandler(r, timeout, "timed out"), ReadTimeout: timeout}
	defer func() { _ = server.Shutdown(context.WithoutCancel(ctx)) }()
	go func() { fail(server.ListenAndServe()) }()
	go func() { fail(r.follow(ctx, locker)) }()
	fail(r.candidate.Run(ctx, r.lead))
	return context.Cause(ctx)
}

// follow keeps track of the leader. It outlasts outages.
func (r *replica) follow(ctx context.Context, locker *holdfast.FencedLocker) error {
	for leader, err := range elect.Follow(ctx, locker, election) {
		if err != nil {
			return err
		}
		r.leader.Store(&leader)
		slog.Info("the leader has changed", "address", leader.Label, "token", leader.Token.Number)
	}
	return nil
}

// lead runs for one term. After an error, the elector logs it and campaigns again.
func (r *replica) lead(ctx context.Context, g *holdfast.Grant) error {
	for {
		err := r.billOrder(ctx, g.Token())
		if errors.Is(err, sql.ErrNoRows) {
			select {
			case <-r.wake:
			case <-time.After(time.Second):
			case <-ctx.Done():
				return nil
			}
		} else if err != nil {
			return err
		}
	}
}

// billOrder writes one invoice. If the process is paused after its read, the next leader
// bills the same order, and the gate refuses this write.
func (r *replica) billOrder(ctx context.Context, token fence.Token) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var id int64
	if err := r.db.QueryRowContext(ctx, `SELECT id FROM orders WHERE NOT billed ORDER BY id LIMIT 1`).Scan(&id); err != nil {
		return err
	}
	return r.gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `WITH done AS (UPDATE orders SET billed = true WHERE id = $1)
			INSERT INTO invoices SELECT coalesce(max(number), 0) + 1, $1 FROM invoices`, id)
		return err
	})
}

// ServeHTTP accepts POST /?order=ID. After a status of 5xx, the client repeats the request.
func (r *replica) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	id, err := strconv.ParseInt(req.URL.Query().Get("order"), 10, 64)
	switch leader := r.leader.Load(); {
	case err != nil || req.Method != http.MethodPost:
		http.Error(w, "want POST /?order=NUMBER", http.StatusBadRequest)
	case r.candidate.Standing().State == elect.InOffice:
		r.addOrder(w, req, id)
	case leader == nil || leader.None() || req.Header.Get("X-Forwarded-To") != "":
		// Replicas can disagree for a moment, so a request is forwarded only once.
		http.Error(w, "no leader", http.StatusServiceUnavailable)
	default:
		proxy := httputil.ReverseProxy{Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host = "http", leader.Label
			p.Out.Header.Set("X-Forwarded-To", leader.Label)
		}}
		proxy.ServeHTTP(w, req)
	}
}

func (r *replica) addOrder(w http.ResponseWriter, req *http.Request, id int64) {
	if _, err := r.db.ExecContext(req.Context(), `INSERT INTO orders (id) VALUES ($1) ON CONFLICT DO NOTHING`, id); err != nil {
		slog.Error("cannot add an order", "error", err)
		http.Error(w, "the database is unavailable", http.StatusServiceUnavailable)
		return
	}
	select {
	case r.wake <- struct{}{}:
	default:
	}
	w.Header().Set("X-Leader", *listen)
	w.WriteHeader(http.StatusAccepted)
}
