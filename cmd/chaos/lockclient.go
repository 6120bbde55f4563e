//go:build linux

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast"
	"holdfast/cmd/internal/pgoperator"
	"holdfast/engine/cluster"
	"holdfast/engine/pglock"
	"holdfast/internal/base/sleep"
	"holdfast/internal/client/locker"
	"holdfast/internal/driver"
	"holdfast/internal/engine/pgruns"
)

// A lockClient is a worker's client of the backend.
type lockClient struct {
	operator
	acquire func(ctx context.Context, request record, opts []holdfast.AcquireOption) (*holdfast.Grant, error)
	close   func(context.Context) error
}

// An operator reads locks and revokes grants.
type operator interface {
	Get(ctx context.Context, lock string, o cluster.GetOptions) (*cluster.Lock, error)
	Revoke(ctx context.Context, lock string, grant uint64, o cluster.RevokeOptions) (*cluster.Revoked, error)
}

// dial tries until a server answers: they may all be out of reach.
func (w *worker) dial(ctx context.Context) (*lockClient, error) {
	dial := w.dialCluster
	if w.Engine != "" {
		dial = w.dialEngine
	}
	for {
		c, err := dial(ctx)
		if err == nil {
			return c, nil
		}
		fmt.Fprintln(os.Stderr, err)
		if !sleep.For(ctx, 100*time.Millisecond) {
			return nil, err
		}
	}
}

func (w *worker) dialCluster(ctx context.Context) (*lockClient, error) {
	certs, err := openCerts(w.Certs, w.Site)
	if err != nil {
		return nil, err
	}
	c, err := cluster.Dial(ctx, w.Endpoints, &cluster.Options{TTL: w.TTL, Label: w.Name, TLSNow: certs.Client, Clock: clock})
	if err != nil {
		return nil, err
	}
	acquire := func(ctx context.Context, r record, opts []holdfast.AcquireOption) (*holdfast.Grant, error) {
		return c.Acquire(ctx, r.Lock, cluster.AcquireOptions{Shared: r.Shared, Limit: permits(r.Lock), Value: []byte(r.Op)}, opts...)
	}
	return &lockClient{operator: c, acquire: acquire, close: c.Close}, nil
}

func (w *worker) dialEngine(ctx context.Context) (*lockClient, error) {
	// The locker has to find the primary by itself. The operator's calls leave that to the driver.
	db, err := openPool(w.Engine, 10)
	if err != nil {
		return nil, err
	}
	operatorDB, err := openPool(w.Engine+"&target_session_attrs=read-write", 2)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	fenced, err := pglock.New(ctx, db, &pglock.Options{Options: holdfast.Options{TTL: w.TTL, Label: w.Name, Clock: clock}})
	if err != nil {
		return nil, errors.Join(err, db.Close(), operatorDB.Close())
	}
	acquire := func(ctx context.Context, r record, opts []holdfast.AcquireOption) (*holdfast.Grant, error) {
		if r.Key != "" {
			opts = append(opts, pglock.OnceFor(r.Key, &pglock.RunOptions{RetryFailed: retriesFailed(r.Lock)}), locker.ReportsOutcome)
		}
		if limit := permits(r.Lock); limit > 1 {
			opts = append(opts, locker.WithTerms(driver.Terms{Limit: limit}))
		}
		if r.Shared {
			opts = append(opts, locker.WithTerms(driver.Terms{Shared: true}))
		}
		return fenced.Acquire(ctx, r.Lock, opts...)
	}
	store := pgruns.Store{DB: operatorDB, Schema: pglock.DefaultSchema}
	// The pools end with the process.
	return &lockClient{operator: pgoperator.Client{Store: store}, acquire: acquire, close: fenced.Close}, nil
}

// openPool keeps idle connections, so that faults meet old ones.
func openPool(dsn string, size int) (*sql.DB, error) {
	db, err := sql.Open("pgx", dsn)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	return db, nil
}
