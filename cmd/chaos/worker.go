//go:build linux

package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"holdfast/engine/cluster"
)

// A workerSpec says what a client process is to do.
type workerSpec struct {
	Name, Notes          string // Notes is the file for its records
	Endpoints            string // of a cluster
	Certs                string // directory; its own certificate is called as Site
	Site                 string
	DSN, Dir             string // of the ledgers
	Locks                []string
	TTL                  time.Duration
	Gated                bool
	Seed                 uint64
	AcquireTimeout, Last time.Duration // Last: how long it may take to end
}

// A worker is a client process: one client of the service, and one goroutine a
// lock.
type worker struct {
	workerSpec
	client *cluster.Client
	notes  *os.File
	mu     sync.Mutex // of notes
}

// runWorker works until it is told to end.
func runWorker(text string) error {
	w := &worker{}
	if err := json.Unmarshal([]byte(text), &w.workerSpec); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var err error
	if w.notes, err = os.OpenFile(w.Notes, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o644); err != nil {
		return err
	}
	defer w.notes.Close()
	db, err := sql.Open("pgx", w.DSN)
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(6)
	if w.client, err = w.dial(ctx); err != nil {
		return err
	}
	var all sync.WaitGroup
	fails := make([]error, len(w.Locks))
	for i, lock := range w.Locks {
		all.Go(func() { fails[i] = w.task(ctx, db, i, lock) })
	}
	all.Wait()
	last, cancel := context.WithTimeout(context.Background(), w.Last)
	defer cancel()
	_ = w.client.Close(last) // what is left ends with its session
	return errors.Join(fails...)
}

// note writes a record, in one call of the system, so that a kill leaves it
// whole or not at all.
func (w *worker) note(r record) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.At = now()
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	_, err = w.notes.Write(append(line, '\n'))
	return err
}
