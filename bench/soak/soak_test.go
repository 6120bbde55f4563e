//go:build integration

package main

import (
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	serveIfWorker()
	os.Exit(m.Run())
}

// This checks the results, the long-held lock and the rows. The costs need a quiet machine.
func TestSmallSoak(t *testing.T) {
	t.Chdir("../..")
	for _, client := range []string{"go", "python", "node"} {
		for _, route := range []string{"direct", "pgbouncer"} {
			t.Run(client+"/"+route, func(t *testing.T) {
				if _, err := (soak{client: client, route: route, orders: 1000, burst: 100}).run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
