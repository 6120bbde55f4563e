package progresstest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/harness/faultdisk"
	"holdfast/internal/harness/faultnet"
	"holdfast/internal/platform/nethook"
	"holdfast/internal/testkit/virtual"
	"holdfast/server"
	"holdfast/server/internal/node"
	"holdfast/server/peer"
)

const (
	clientPort, peerPort, etcdPort = 7433, 7434, 2379

	electionTimeout = time.Second // the default
	healthySync     = time.Millisecond
	// Snapshots are frequent and keep little log, so that a short absence needs one.
	snapshotEntries, trailingEntries = 150, 20
)

// run is one cluster with its clients, from start to end.
type run struct {
	t       *testing.T
	began   time.Time
	net     faultnet.Network
	members []*member
	hosts   int // of clients

	ctx    context.Context // ends the workload and the monitor
	tasks  sync.WaitGroup
	rounds atomic.Int64 // of all workers

	mu       sync.Mutex
	log      strings.Builder
	failures []string
	slack    time.Duration // what the current faults add to every time limit
}

type member struct {
	*faultnet.Host
	disk   faultdisk.Disk
	server *server.Server
	node   *node.Node
}

func (m *member) addr(port uint16) string { return netip.AddrPortFrom(m.IP, port).String() }

func addrs(members []*member, port uint16) (list []string) {
	for _, m := range members {
		list = append(list, m.addr(port))
	}
	return list
}

func (r *run) startCluster(size int) {
	var founders []peer.Founder
	for i := range size {
		m := &member{Host: r.net.NewHost(fmt.Sprintf("m%d", i+1), netip.AddrFrom4([4]byte{127, 0, 1, byte(i + 1)}))}
		m.disk.SetLatency(healthySync)
		r.members = append(r.members, m)
		founders = append(founders, peer.Founder{Name: m.Name, Addr: m.addr(peerPort)})
	}
	dir := virtual.Dir(r.t)
	var started sync.WaitGroup
	for _, m := range r.members {
		started.Go(func() {
			ctx := node.WithHooks(r.t.Context(), node.Hooks{
				Network: nethook.Network{Listen: m.Listen, Dial: m.Dial}, Storage: m.disk.Wrap, BeforeTurn: m.WaitWhilePaused,
				Started: func(n *node.Node) { m.node = n }, Trailing: trailingEntries,
				HangCheck: time.Hour, // in a frozen process, the watchdog is frozen too
			})
			var err error
			m.server, err = server.Start(ctx, server.Config{
				Dir: filepath.Join(dir, m.Name), Listen: m.addr(clientPort), EtcdListen: m.addr(etcdPort),
				Cluster:         server.ClusterConfig{Name: m.Name, PeerListen: m.addr(peerPort), Founders: founders},
				SnapshotEntries: snapshotEntries, Logger: r.logger(m.Name), Registry: prometheus.NewRegistry(),
			})
			if err != nil {
				r.t.Errorf("starting %s: %v", m.Name, err)
			}
		})
	}
	started.Wait()
	if r.t.Failed() {
		r.t.FailNow()
	}
}

func (r *run) stopCluster() {
	var stopped sync.WaitGroup
	for _, m := range r.members {
		stopped.Go(func() {
			if err := m.server.Stop(context.Background()); err != nil {
				r.failf("%s stopped with an error: %v", m.Name, err)
			}
		})
	}
	stopped.Wait()
}

// leader returns the leader of the highest term, or nil.
func (r *run) leader() (leader *member, term uint64) {
	for _, m := range r.members {
		if s := m.node.Status(); s.Role == "leader" && s.Term > term {
			leader, term = m, s.Term
		}
	}
	return leader, term
}

func (r *run) newClientHost(name string) *faultnet.Host {
	r.hosts++
	return r.net.NewHost(name, netip.AddrFrom4([4]byte{127, 0, 2, byte(r.hosts)}))
}

func dialer(h *faultnet.Host) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) { return h.Dial(ctx, addr) }
}

// pass lets virtual time pass, and reports whether ctx is still active.
func pass(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (r *run) now() time.Duration { return time.Since(r.began) }

// Write adds a line to the run's log.
func (r *run) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.log, "%8.3f %s", r.now().Seconds(), line)
	return len(line), nil
}

func (r *run) logf(format string, args ...any) { _, _ = fmt.Fprintf(r, "== "+format+"\n", args...) }

func (r *run) logger(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(r, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		switch a.Key {
		case slog.TimeKey:
			return slog.String("at", name)
		case slog.LevelKey:
			return slog.Attr{}
		}
		return a
	}}))
}

func (r *run) failf(format string, args ...any) {
	r.logf("FAILED: "+format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, fmt.Sprintf("at %.1f s: ", r.now().Seconds())+fmt.Sprintf(format, args...))
}

// limit extends a time limit by what the injected latency accounts for.
func (r *run) limit(d time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return d + r.slack
}

func (r *run) setSlack(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slack = d
}
