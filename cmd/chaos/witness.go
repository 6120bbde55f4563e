//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"holdfast"
	"holdfast/engine/cluster"
	"holdfast/internal/base/sleep"
)

// witnessTTL is the shortest lease that must survive every lasting fault.
const witnessTTL = 10 * time.Second

// A witness is a set of healthy clients that measure progress during one lasting fault.
// They run in this process and connect from the first client's site. One holds a lock
// and is idle, one also acquires all the time, one watches those grants, one keeps an
// etcd lease, and a session with a TTL of 1 s shares the idle one's connection.
type witness struct {
	run     *run
	site    *site
	clients []*cluster.Client
	held    []*holdfast.Grant
	cancel  context.CancelFunc
	tasks   sync.WaitGroup

	swallowUpgrades atomic.Bool
	swallowed       atomic.Int64 // writes on upgraded connections

	grants, events progress
	leaseErr       atomic.Pointer[error]
}

// progress records the longest time between two steps.
type progress struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

// step returns the longest gap so far.
func (p *progress) step() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.IsZero() {
		p.longest = max(p.longest, time.Since(p.last))
	}
	p.last = time.Now()
	return p.longest
}

// newWitness starts the clients. The caller closes it, also after an error.
func (r *run) newWitness(ctx context.Context) (*witness, error) {
	w := &witness{run: r, site: r.clients[0].site}
	ctx, w.cancel = context.WithCancel(ctx)
	for range 3 {
		c, err := cluster.Dial(ctx, r.cluster.Endpoints(), &cluster.Options{TTL: witnessTTL, Label: "witness", TLSNow: r.tls.Client, Dialer: w.dial})
		if err != nil {
			return w, err
		}
		w.clients = append(w.clients, c)
	}
	prefix := fmt.Sprintf("witness/%d/", now())
	for i, c := range w.clients[:2] {
		g, err := c.Locker().Acquire(ctx, fmt.Sprint(prefix, i), holdfast.UntilClose())
		if err != nil {
			return w, err
		}
		w.held = append(w.held, g)
	}
	var lease struct{ ID string }
	if err := w.etcd(ctx, r.servers[0], "grant", fmt.Sprintf(`{"TTL":%d}`, witnessTTL/time.Second), &lease); err != nil {
		return w, err
	}
	short, err := holdfast.NewFencedLocker(w.clients[0].Engine(), &holdfast.Options{TTL: time.Second})
	if err != nil {
		return w, err
	}
	w.grants.step()
	w.events.step()
	w.tasks.Go(func() { w.acquire(ctx, w.clients[1], prefix+"busy") })
	w.tasks.Go(func() { w.watch(ctx, w.clients[2], prefix+"busy") })
	w.tasks.Go(func() { w.renew(ctx, lease.ID) })
	w.tasks.Go(func() {
		defer short.Close(ctx)
		for sleep.For(ctx, 100*time.Millisecond) {
			_ = short.Run(ctx, prefix+"short", func(ctx context.Context, _ *holdfast.Grant) error { <-ctx.Done(); return nil })
		}
	})
	return w, nil
}

func (w *witness) close() {
	w.cancel()
	w.tasks.Wait()
	for _, c := range w.clients {
		_ = c.Close(context.Background()) // what is left expires
	}
}

// acquire publishes a value with each grant, so that its messages need large packets.
func (w *witness) acquire(ctx context.Context, c *cluster.Client, lock string) {
	for sleep.For(ctx, 50*time.Millisecond) {
		if g, err := c.Acquire(ctx, lock, cluster.AcquireOptions{Value: make([]byte, 2000)}); err == nil {
			w.grants.step()
			_ = g.Release(ctx) // if not confirmed, it goes on in the background
		}
	}
}

// watch counts each batch as progress, and the end of a watch too.
func (w *witness) watch(ctx context.Context, c *cluster.Client, lock string) {
	for sleep.For(ctx, 50*time.Millisecond) {
		for range c.Watch(ctx, cluster.WatchOptions{Lock: lock}) {
			w.events.step()
		}
	}
}

// renew keeps an etcd lease as Patroni does: one request for each keepalive, and the
// next member after a failure.
func (w *witness) renew(ctx context.Context, id string) {
	for member, wait := 0, time.Duration(0); sleep.For(ctx, wait); {
		var res struct {
			Result *struct{ TTL string }
		}
		err := w.etcd(ctx, w.run.servers[member], "keepalive", fmt.Sprintf(`{"ID":%q}`, id), &res)
		switch {
		case err != nil || res.Result == nil:
			member, wait = (member+1)%len(w.run.servers), 100*time.Millisecond
		case res.Result.TTL == "" || res.Result.TTL == "0":
			w.leaseErr.Store(new(errors.New("the etcd lease expired")))
			return
		default:
			wait = witnessTTL / 6
		}
	}
}

// etcd makes one call of the lease API.
func (w *witness) etcd(ctx context.Context, v *server, method, body string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, witnessTTL/5)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+v.Etcd+"/v3/lease/"+method, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DialContext: w.site.dial, TLSClientConfig: w.run.tls.Client(), DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("etcd lease %s at %s: %s", method, v.name, res.Status)
	}
	return json.NewDecoder(res.Body).Decode(result)
}

// lost returns what the witness no longer holds.
func (w *witness) lost() (errs error) {
	for _, g := range w.held {
		errs = errors.Join(errs, g.Err())
	}
	if err := w.leaseErr.Load(); err != nil {
		errs = errors.Join(errs, *err)
	}
	return errs
}

func (w *witness) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := w.site.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &middlebox{Conn: c, witness: w}, nil
}

// A middlebox can swallow an upgraded session connection once its upgrade has passed.
type middlebox struct {
	net.Conn
	witness  *witness
	writes   atomic.Int64
	upgraded atomic.Bool
}

func (m *middlebox) Write(p []byte) (int, error) {
	const handshake = 3 // two writes of TLS, and the upgrade request
	switch n := m.writes.Add(1); {
	case n == 1: // the TLS greeting offers only HTTP/1.1
		m.upgraded.Store(bytes.Contains(p, []byte("\x00\x09\x08http/1.1")))
	case n > handshake && m.upgraded.Load() && m.witness.swallowUpgrades.Load():
		m.witness.swallowed.Add(1)
		return len(p), nil
	}
	return m.Conn.Write(p)
}
