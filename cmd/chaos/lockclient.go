//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
)

// dial tries until a server answers: they may all be out of reach.
func (w *worker) dial(ctx context.Context) (*cluster.Client, error) {
	for {
		c, err := w.dialOnce(ctx)
		if err == nil {
			return c, nil
		}
		fmt.Fprintln(os.Stderr, err)
		if !sleep.For(ctx, 100*time.Millisecond) {
			return nil, err
		}
	}
}

func (w *worker) dialOnce(ctx context.Context) (*cluster.Client, error) {
	certs, err := openCerts(w.Certs, w.Site)
	if err != nil {
		return nil, err
	}
	return cluster.Dial(ctx, w.Endpoints, &cluster.Options{TTL: w.TTL, Label: w.Name, TLSNow: certs.Client, Clock: clock})
}
