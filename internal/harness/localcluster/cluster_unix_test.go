//go:build unix

package localcluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestServeArgs(t *testing.T) {
	a := &Node{Name: "a", Dir: "d", Client: "c:1", Peer: "proxy:2", PeerListen: "c:2", Command: []string{"holdfast", "serve"}, Flags: []string{"--pprof"}}
	FromNodes(Config{}, a, &Node{Name: "b", Peer: "b:2"})
	const want = "holdfast serve --name a --data d --listen c:1 --peer-listen c:2 --peer-advertise proxy:2 --initial-cluster a=proxy:2,b=b:2 --pprof"
	if got := strings.Join(a.ServeArgs(), " "); got != want {
		t.Errorf("got %s", got)
	}
}

func TestStartReportsAnExit(t *testing.T) {
	_, err := Start(t.Context(), Config{Size: 1, Dir: t.TempDir(), Command: []string{"sh", "-c", "echo cause; exit 3"}, LogFiles: true})
	if !strings.HasSuffix(fmt.Sprint(err), "node n1: sh: exited unexpectedly (exit status 3)\ncause") {
		t.Errorf("got %v", err)
	}
}

func TestAwaitIgnoresKilledNodes(t *testing.T) {
	c, err := New(Config{Size: 1, Dir: t.TempDir(), Command: []string{"sh", "-c", "exec sleep 600"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	c.KillAll()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := c.Leader(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
