//go:build integration

package main

import (
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testwait"
)

// brokenOutput returns a file on which every write blocks or fails.
func brokenOutput(t *testing.T, kind string) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	switch kind {
	case "closed pipe":
		err = r.Close()
	case "full disk":
		w.Close()
		w, err = os.OpenFile("/dev/full", os.O_WRONLY, 0)
	default:
		var size int
		if size, err = unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0); err == nil {
			_, err = w.Write(make([]byte, size))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestServeWithBrokenOutput(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"full pipe", "closed pipe", "full disk"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			addr, out := port.For(t), brokenOutput(t, kind)
			serve := func() *program {
				p := newProgram(t, nil, "serve", "--listen", addr, "--data", t.TempDir())
				p.cmd.Stdout, p.cmd.Stderr = out, out
				return p.start()
			}
			server := serve()
			testwait.Until(t, "the server is ready", func() bool {
				res, err := http.Get("http://" + addr + "/readyz")
				return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
			})
			run(t, 0, nil, "run", "--server", addr, "job", "--", "true")
			run(t, 0, nil, "backup", "--server", addr, filepath.Join(t.TempDir(), "backup"))
			serve().expect(exit.Failure) // the port is in use
			server.signal(syscall.SIGTERM)
			server.expect(0)
		})
	}
}
