package auth

import (
	"crypto/x509"
	"maps"
	"sync"
	"time"
)

const (
	// certificateMemory is how long an unused certificate stays listed. It spans the
	// interval of a daily job.
	certificateMemory = 25 * time.Hour
	maxCertificates   = 10_000
)

// A ClientCertificate is a certificate that a client on one host has presented.
type ClientCertificate struct {
	Caller              Caller // only its names and address are set
	Issuer              string
	NotBefore, NotAfter time.Time

	calls    int // in progress
	lastUsed time.Time
}

// certificates records the client certificates that are in use.
type certificates struct {
	mu       sync.Mutex
	seen     map[certificateKey]*ClientCertificate
	prunedAt time.Time
}

type certificateKey struct{ host, signature string }

// Track lists the caller's certificate as in use, until done is called.
func (a *Authenticator) Track(c Caller) (done func()) {
	if len(c.chain) == 0 {
		return func() {}
	}
	s := &a.certificates
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.entry(c, c.chain[0])
	entry.calls++
	entry.lastUsed = time.Now()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		entry.calls--
		entry.lastUsed = time.Now()
	}
}

// entry returns the record of a certificate. It is not kept if the list is full.
func (s *certificates) entry(c Caller, leaf *x509.Certificate) *ClientCertificate {
	key := certificateKey{c.Host(), string(leaf.Signature)}
	if entry := s.seen[key]; entry != nil {
		return entry
	}
	if time.Since(s.prunedAt) > time.Minute {
		s.prune()
	}
	entry := &ClientCertificate{Caller: Caller{Addr: c.Addr, CertNames: c.CertNames}, Issuer: leaf.Issuer.String(), NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter}
	if len(s.seen) < maxCertificates {
		s.seen[key] = entry
	}
	return entry
}

// prune forgets the idle certificates that are old, or that their host has since replaced.
func (s *certificates) prune() {
	type client struct{ host, name string }
	latest := map[client]*ClientCertificate{}
	for key, c := range s.seen {
		if id := (client{key.host, c.Name()}); latest[id] == nil || c.lastUse().After(latest[id].lastUse()) {
			latest[id] = c
		}
	}
	maps.DeleteFunc(s.seen, func(key certificateKey, c *ClientCertificate) bool {
		return c.calls == 0 && (time.Since(c.lastUsed) > certificateMemory || latest[client{key.host, c.Name()}] != c)
	})
	if s.prunedAt = time.Now(); s.seen == nil {
		s.seen = map[certificateKey]*ClientCertificate{}
	}
}

func (c *ClientCertificate) lastUse() time.Time {
	if c.calls > 0 {
		return time.Now()
	}
	return c.lastUsed
}

// Name returns the first of the certificate's names.
func (c *ClientCertificate) Name() string {
	for _, name := range c.Caller.CertNames {
		if name != "" {
			return name
		}
	}
	return "(no name)"
}

// ClientCertificates returns the certificates that are in use, or were within the last day.
func (a *Authenticator) ClientCertificates() (list []ClientCertificate) {
	s := &a.certificates
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prune()
	for _, c := range s.seen {
		list = append(list, *c)
	}
	return list
}
