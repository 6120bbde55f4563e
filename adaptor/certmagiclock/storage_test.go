package certmagiclock_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	"holdfast"
	"holdfast/adaptor/certmagiclock"
	"holdfast/engine/memlock"
	"holdfast/internal/driver"
	"holdfast/internal/testkit/drivertest"
	"holdfast/internal/testkit/logtest"
	"holdfast/internal/testkit/testutil"
)

var (
	_ certmagic.TryLocker        = (*certmagiclock.Storage)(nil)
	_ certmagic.LockLeaseRenewer = (*certmagiclock.Storage)(nil)
)

// world is one lock service and one folder that all servers share.
type world struct {
	*testing.T
	service *memlock.Service
	folder  *certmagic.FileStorage
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, service: memlock.New(nil), folder: &certmagic.FileStorage{Path: t.TempDir()}}
	t.Cleanup(w.service.Close)
	return w
}

// server returns the storage of one more server.
func (w *world) server(label string) *certmagiclock.Storage {
	w.Helper()
	return w.serverAt(w.service.Driver(), label)
}

// serverAt returns the storage of a server with a line of its own to the service.
func (w *world) serverAt(line driver.Fenced, label string) *certmagiclock.Storage {
	w.Helper()
	l, err := holdfast.NewFencedLocker(line, &holdfast.Options{Label: label, KeepaliveInterval: 50 * time.Millisecond, CallTimeout: 2 * time.Second, OpenTimeout: 2 * time.Second})
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { l.Close(context.Background()) })
	s, err := certmagiclock.New(w.folder, l.Efficiency(), "t/")
	if err != nil {
		w.Fatal(err)
	}
	return s
}

// expel takes all locks of a server away.
func (w *world) expel(label string) {
	w.Helper()
	for _, id := range w.service.SessionsOf(label) {
		if err := w.service.Expel(id, "an operator"); err != nil {
			w.Error(err)
		}
	}
}

// lost waits until a server has noticed: then it writes nothing of the domain.
func (w *world) lost(s *certmagiclock.Storage, domain string) {
	w.Helper()
	key := certmagic.StorageKeys.SiteMeta("test", domain)
	for end := time.Now().Add(time.Minute); s.Delete(w.Context(), key) == nil; <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			w.Fatal("the loss was not noticed")
		}
	}
}

// issuer signs what it is asked for, and counts.
type issuer struct {
	issued atomic.Int32
	before func() // called before each answer
}

func (*issuer) IssuerKey() string { return "test" }

func (i *issuer) Issue(_ context.Context, csr *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	i.issued.Add(1)
	if i.before != nil {
		i.before()
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: csr.DNSNames, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, csr.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, nil
}

// obtain has a server get the certificate of a domain, as certmagic does it.
func (w *world) obtain(s certmagic.Storage, i certmagic.Issuer, domain string) error {
	var config *certmagic.Config
	cache := certmagic.NewCache(certmagic.CacheOptions{
		GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return config, nil },
		Logger:           zap.NewNop(),
	})
	defer cache.Stop()
	config = certmagic.New(cache, certmagic.Config{Storage: s, Issuers: []certmagic.Issuer{i}, Logger: zap.NewNop()})
	return config.ObtainCertSync(w.Context(), domain)
}

func TestOneServerObtainsTheCertificate(t *testing.T) {
	w := newWorld(t)
	i := &issuer{}
	const servers = 4
	done := make(chan error, servers)
	for range servers {
		s := w.server("server")
		go func() { done <- w.obtain(s, i, "example.com") }()
	}
	for range servers {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if n := i.issued.Load(); n != 1 {
		t.Errorf("%d certificates were issued: want 1", n)
	}
	if held := w.service.Locks(""); len(held) > 0 {
		t.Errorf("still held: %q", held)
	}
}

// TestLostLockWritesNothing: the lock is lost while the certificate is issued,
// another server gets it, and what the first one then has is not stored.
func TestLostLockWritesNothing(t *testing.T) {
	w := newWorld(t)
	for _, domain := range []string{"example.com", "*.example.com"} {
		slow, fast := w.server("slow "+domain), w.server("fast")
		key := certmagic.StorageKeys.SiteCert("test", domain)
		var stored []byte
		err := w.obtain(slow, &issuer{before: func() {
			w.expel("slow " + domain)
			if err := w.obtain(fast, &issuer{}, domain); err != nil {
				t.Error(err)
			}
			w.lost(slow, domain)
			var err error
			if stored, err = w.folder.Load(t.Context(), key); err != nil {
				t.Error(err)
			}
		}}, domain)
		if err == nil || !strings.Contains(err.Error(), certmagiclock.ErrLockLost.Error()) { // certmagic does not wrap it
			t.Errorf("%s: the slow server ended with %v", domain, err)
		}
		if now, err := w.folder.Load(t.Context(), key); err != nil || string(now) != string(stored) {
			t.Errorf("%s: the newer certificate is gone: %v", domain, err)
		}
		if err := slow.Store(t.Context(), key, stored); err != nil {
			t.Errorf("%s: refused after the unlock: %v", domain, err)
		}
	}
}

// TestNextAttemptWaitsAnew: certmagic tries for days under one lock, and says so
// before each attempt.
func TestNextAttemptWaitsAnew(t *testing.T) {
	w := newWorld(t)
	ctx, name := t.Context(), "issue_cert_example.com"
	one, other := w.server("one"), w.server("other")
	for _, err := range []error{one.Lock(ctx, name), one.RenewLockLease(ctx, name, time.Hour)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	w.expel("one")
	if err := other.Lock(ctx, name); err != nil {
		t.Fatal(err)
	}
	w.lost(one, "example.com")
	renewed := make(chan error, 1)
	go func() { renewed <- one.RenewLockLease(ctx, name, time.Hour) }()
	for w.service.Lock("t/"+name).Waiters == 0 {
		<-time.After(time.Millisecond)
	}
	if err := other.Unlock(ctx, name); err != nil {
		t.Error(err)
	}
	if err := <-renewed; err != nil {
		t.Error(err)
	}
	if err := one.Store(ctx, certmagic.StorageKeys.SiteMeta("test", "example.com"), nil); err != nil {
		t.Errorf("with the lock, after a loss: %v", err)
	}
	if err := one.Unlock(ctx, name); err != nil {
		t.Error(err)
	}
	if held := w.service.Locks(""); len(held) > 0 {
		t.Errorf("still held: %q", held)
	}
}

// TestTwoUsersOfOneName: certmagic lets two jobs of one process obtain the same
// certificate. The first one loses the lock, and does not know it yet.
func TestTwoUsersOfOneName(t *testing.T) {
	w := newWorld(t)
	ctx, name := t.Context(), "issue_cert_example.com"
	s, other := w.server("one"), w.server("other")
	if err := s.Lock(ctx, name); err != nil {
		t.Fatal(err)
	}
	w.expel("one")
	w.lost(s, "example.com")
	if ok, err := s.TryLock(ctx, name); ok || err != nil {
		t.Fatalf("tried while the first one has the name: %v, %v", ok, err)
	}
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if err := s.Lock(short, name); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("locked while the first one has the name: %v", err)
	}
	second := make(chan error, 1)
	go func() { second <- s.Lock(ctx, name) }()
	if err := s.Unlock(ctx, name); !errors.Is(err, certmagiclock.ErrLockLost) {
		t.Errorf("the first one's unlock: %v", err)
	}
	if err := <-second; err != nil {
		t.Fatal(err)
	}
	if err := s.RenewLockLease(ctx, name, time.Hour); err != nil {
		t.Errorf("the second one renews: %v", err)
	}
	if err := s.Store(ctx, certmagic.StorageKeys.SiteMeta("test", "example.com"), nil); err != nil {
		t.Errorf("the second one stores: %v", err)
	}
	if err := s.Unlock(ctx, name); err != nil {
		t.Errorf("the second one's unlock: %v", err)
	}
	if ok, err := other.TryLock(ctx, name); !ok || err != nil {
		t.Errorf("another server, when both are done: %v, %v", ok, err)
	}
}

// TestWaitOutlastsAnOutage: certmagic waits for a lock once, and then gives up
// for good. The service forgets a server that waits, and opens no session for
// longer than one request looks for it.
func TestWaitOutlastsAnOutage(t *testing.T) {
	w := newWorld(t)
	ctx, name := t.Context(), "issue_cert_example.com"
	link := drivertest.NewFencedLink(w.service.Driver())
	log := logtest.CaptureDefault(t)
	one, other := w.serverAt(link, "one"), w.server("other")
	for _, err := range []error{one.Lock(ctx, name), one.Unlock(ctx, name), other.Lock(ctx, name)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	locked := make(chan error, 1)
	go func() { locked <- one.Lock(ctx, name) }()
	for w.service.Lock("t/"+name).Waiters == 0 {
		<-time.After(time.Millisecond)
	}
	var began time.Time // of the outage, for this server's next sessions
	link.On(func(c drivertest.Call) (f drivertest.Fault) {
		if c.Op != drivertest.OpOpen {
			return f
		}
		if began.IsZero() {
			began = c.At
		}
		if c.At.Sub(began) < 5*time.Second {
			f.Refuse = &driver.Error{Kind: driver.Unavailable, Msg: "out of order"}
		}
		return f
	})
	w.expel("one")
	for w.service.Lock("t/"+name).Waiters == 0 {
		select {
		case err := <-locked:
			t.Fatalf("the wait ended with the session: %v", err)
		case <-time.After(time.Millisecond):
		}
	}
	if err := other.Unlock(ctx, name); err != nil {
		t.Error(err)
	}
	if err := <-locked; err != nil {
		t.Error(err)
	}
	if warnings := strings.Count(log.String(), "keeps waiting"); warnings != 1 {
		t.Errorf("the outage was logged %d times, want once", warnings)
	}
}

// In an outage the release fails too, and its error used to hide the loss.
func TestUnlockTellsInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := newWorld(t), time.Now()
		link := drivertest.NewFencedLink(w.service.Driver())
		locker := testutil.Must(holdfast.NewEfficiencyLocker(link, &holdfast.Options{Clock: func() time.Duration { return time.Since(began) }}))(t)
		defer locker.Close(t.Context())
		s := testutil.Must(certmagiclock.New(w.folder, locker, "t/"))(t)
		testutil.Check(t, s.Lock(t.Context(), "name"))
		link.Cut()
		for locker.Stats().Losses == 0 {
			<-time.After(10 * time.Millisecond)
		}
		if err := s.Unlock(t.Context(), "name"); !errors.Is(err, certmagiclock.ErrLockLost) || !errors.Is(err, holdfast.ErrReleasePending) {
			t.Errorf("got %v, want the loss and the pending release", err)
		}
	})
}

// Close freed the lock at once, and the next server ordered the same certificate.
func TestCloseKeepsALockUntilItIsUnlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		locker := testutil.Must(w.service.Locker(nil))(t)
		closing := testutil.Must(certmagiclock.New(w.folder, locker.Efficiency(), "t/"))(t)
		other := w.server("other")
		testutil.Check(t, closing.Lock(t.Context(), "name"))
		testutil.Check(t, locker.Close(t.Context()))
		<-time.After(time.Minute)
		if testutil.Must(other.TryLock(t.Context(), "name"))(t) {
			t.Fatal("another server got the lock before the unlock")
		}
		if err := closing.Unlock(t.Context(), "name"); !errors.Is(err, certmagiclock.ErrLockLost) {
			t.Errorf("the unlock: %v", err)
		}
		testutil.Check(t, other.Lock(t.Context(), "name"))
		testutil.Check(t, other.Unlock(t.Context(), "name"))
	})
}

func TestUnlockTells(t *testing.T) {
	w := newWorld(t)
	ctx, s := t.Context(), w.server("one")
	for _, err := range []error{s.Unlock(ctx, "name"), s.RenewLockLease(ctx, "name", time.Hour)} {
		if !errors.Is(err, certmagiclock.ErrNotLocked) {
			t.Errorf("what was not locked: %v", err)
		}
	}
	if err := s.Lock(ctx, "issue_cert_a"); err != nil {
		t.Fatal(err)
	}
	w.expel("one")
	w.lost(s, "a")
	if err := s.Unlock(ctx, "issue_cert_a"); !errors.Is(err, certmagiclock.ErrLockLost) || !errors.Is(err, holdfast.ErrLost) {
		t.Errorf("a lost lock: %v", err)
	}
}

// TestNamesOfAllKinds: certmagic's names may be any text, and those of locks
// may not.
func TestNamesOfAllKinds(t *testing.T) {
	w := newWorld(t)
	one, other := w.server("one"), w.server("other")
	names := []string{"", "issue_cert_example.com", "a b/c", "línea", "two\nlines", "\xff", strings.Repeat("x", 510), strings.Repeat("x", 511), strings.Repeat("x", 5000)}
	for _, name := range names {
		if ok, err := one.TryLock(t.Context(), name); !ok || err != nil {
			t.Errorf("%.20q: %v, %v", name, ok, err)
		}
		if ok, err := other.TryLock(t.Context(), name); ok || err != nil {
			t.Errorf("%.20q is held, and locked again: %v, %v", name, ok, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := other.Lock(ctx, ""); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled wait: %v", err)
	}
	for _, name := range names {
		if err := one.Unlock(t.Context(), name); err != nil {
			t.Errorf("%.20q: %v", name, err)
		}
	}
	if held := w.service.Locks(""); len(held) > 0 {
		t.Errorf("still held: %q", held)
	}
	if _, err := certmagiclock.New(w.folder, nil, ""); err == nil {
		t.Error("no locker, and no error")
	}
}
