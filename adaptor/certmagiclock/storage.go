package certmagiclock

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"

	"holdfast"
	"holdfast/fence"
	"holdfast/internal/client/locker"
)

var (
	// ErrLockLost is wrapped when a write is refused because this process lost its lock.
	ErrLockLost = errors.New("certmagiclock: the lock was lost")
	// ErrNotLocked is wrapped when Unlock or RenewLockLease is called for a name that
	// this process has not locked.
	ErrNotLocked = errors.New("certmagiclock: not locked")
)

// longestPrefix leaves room for a digest behind it.
const longestPrefix = fence.MaxLockName - len(digested) - 2*sha256.Size

const digested = "sha256-"

// A Storage is a [certmagic.Storage] that uses Holdfast locks. It also implements
// [certmagic.TryLocker] and [certmagic.LockLeaseRenewer]. A lock lasts until certmagic unlocks
// it, also if its locker is closed first.
type Storage struct {
	certmagic.Storage // where the certificates are; its own locks are not used

	locker *holdfast.EfficiencyLocker
	prefix string

	mu    sync.Mutex
	users map[string]*user // by certmagic's name
}

// A user is who alone in this process has a name, from its Lock or TryLock until
// its Unlock, also if the lock is lost meanwhile: Unlock says only the name.
type user struct {
	hold *holdfast.Hold // nil before the lock is held, and once it is given back
	left chan struct{}  // closed when the next one may have the name
}

// New wraps storage with locks from l whose names begin with prefix. All users of the
// storage must use the same prefix.
func New(storage certmagic.Storage, l *holdfast.EfficiencyLocker, prefix string) (*Storage, error) {
	switch {
	case storage == nil || l == nil:
		return nil, errors.New("certmagiclock: a storage and a locker are required")
	case len(prefix) > longestPrefix || strings.ContainsFunc(prefix, unprintable):
		return nil, fmt.Errorf("certmagiclock: prefix %q: want at most %d printable ASCII characters", prefix, longestPrefix)
	}
	return &Storage{Storage: storage, locker: l, prefix: prefix, users: make(map[string]*user)}, nil
}

func unprintable(r rune) bool { return r < ' ' || r > '~' }

// lockName returns the name that Holdfast knows a lock by: certmagic's own, or
// a digest of one that is too long, or has characters that a name cannot have.
func (s *Storage) lockName(name string) string {
	if name == "" || len(s.prefix)+len(name) > fence.MaxLockName || strings.ContainsFunc(name, unprintable) {
		return fmt.Sprintf("%s%s%x", s.prefix, digested, sha256.Sum256([]byte(name)))
	}
	return s.prefix + name
}

// enter returns the new user of a name, or the one who has it.
func (s *Storage) enter(name string) (u *user, entered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u := s.users[name]; u != nil {
		return u, false
	}
	u = &user{left: make(chan struct{})}
	s.users[name] = u
	return u, true
}

func (s *Storage) leave(name string, u *user) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.users, name)
	close(u.left)
}

func (s *Storage) give(u *user, h *holdfast.Hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	u.hold = h
}

// requeuePause spaces the requests of a wait whose sessions are lost.
const requeuePause = 100 * time.Millisecond

// acquire waits for a lock in its queue. If the session is lost that waits
// there, it goes to the end of the queue in another one, however long there is
// no service that opens one: certmagic would not ask again. certmagic sees
// no error meanwhile, so each outage is logged once.
func (s *Storage) acquire(ctx context.Context, name string) (*holdfast.Hold, error) {
	for queued, unreachable := false, false; ; {
		h, err := s.locker.Acquire(ctx, s.lockName(name), locker.StopsWork)
		switch {
		case errors.Is(err, holdfast.ErrSessionLost):
			queued, unreachable = true, false
		case !queued || !errors.Is(err, holdfast.ErrUnavailable) && !errors.Is(err, holdfast.ErrOverloaded):
			return h, err
		case !unreachable:
			unreachable = true
			cmp.Or(s.locker.Logger(), slog.Default()).Warn("certmagiclock: cannot reach the lock service, and keeps waiting", "lock", s.lockName(name), "error", err)
		}
		select {
		case <-time.After(requeuePause):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ctx.Err(), err)
		}
	}
}

// Lock waits for other holders of the name in this process, then queues for the lock.
func (s *Storage) Lock(ctx context.Context, name string) error {
	u, entered := s.enter(name)
	for !entered {
		select {
		case <-u.left:
		case <-ctx.Done():
			return fmt.Errorf("certmagiclock: %q is locked by this process: %w", name, ctx.Err())
		}
		u, entered = s.enter(name)
	}
	h, err := s.acquire(ctx, name)
	if err != nil {
		s.leave(name, u)
		return err
	}
	s.give(u, h)
	return nil
}

// TryLock takes a lock if it is free.
func (s *Storage) TryLock(ctx context.Context, name string) (bool, error) {
	u, entered := s.enter(name)
	if !entered {
		return false, nil
	}
	h, err := s.locker.TryAcquire(ctx, s.lockName(name), locker.StopsWork)
	if err != nil {
		s.leave(name, u)
		if errors.Is(err, holdfast.ErrBusy) || errors.Is(err, holdfast.ErrHeldByYou) {
			return false, nil
		}
		return false, err
	}
	s.give(u, h)
	return true, nil
}

// user returns who has a name, and its hold. s.mu is held.
func (s *Storage) user(name string) (*user, *holdfast.Hold, error) {
	u := s.users[name]
	if u == nil || u.hold == nil {
		return nil, nil, fmt.Errorf("%w: %q", ErrNotLocked, name)
	}
	return u, u.hold, nil
}

// Unlock releases a lock. If the lock was lost, it returns the cause, which certmagic
// logs.
func (s *Storage) Unlock(ctx context.Context, name string) error {
	s.mu.Lock()
	u, h, err := s.user(name)
	if err != nil {
		s.mu.Unlock()
		return err
	}
	u.hold = nil
	s.mu.Unlock()
	defer s.leave(name, u)
	if lost := h.Cause(); lost != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrLockLost, lost), h.Release(ctx))
	}
	return h.Release(ctx)
}

// RenewLockLease returns nil if the lock is held. It ignores the duration, because
// the locker renews leases. If the lock was lost, it reacquires it as Lock does.
// certmagic calls it at the start of each attempt and then rechecks the storage.
func (s *Storage) RenewLockLease(ctx context.Context, name string, _ time.Duration) error {
	s.mu.Lock()
	u, lost, err := s.user(name)
	s.mu.Unlock()
	if err != nil || lost.Err() == nil {
		return err
	}
	h, err := s.acquire(ctx, name)
	if err != nil {
		return err // the lost hold stays: nothing is written, and Unlock finds it
	}
	s.mu.Lock()
	stays := u.hold == lost
	if stays {
		u.hold = h
	}
	s.mu.Unlock()
	if !stays { // unlocked meanwhile
		return errors.Join(fmt.Errorf("%w: %q", ErrNotLocked, name), h.Release(ctx))
	}
	return lost.Release(ctx)
}

// Store stores a value, unless it belongs to a certificate whose lock this
// process has lost.
func (s *Storage) Store(ctx context.Context, key string, value []byte) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Storage.Store(ctx, key, value)
}

// Delete deletes a value, subject to the same check as Store, because certmagic
// deletes a partly stored certificate when a write fails.
func (s *Storage) Delete(ctx context.Context, key string) error {
	if err := s.check(key); err != nil {
		return err
	}
	return s.Storage.Delete(ctx, key)
}

// issuing begins the names of locks under which certmagic changes what it has
// stored of a domain's certificate.
const issuing = "issue_cert_"

// check refuses a key below certificates/ISSUER/DOMAIN if the domain's lock was
// lost.
func (s *Storage) check(key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, u := range s.users {
		domain, ok := strings.CutPrefix(name, issuing)
		if !ok || u.hold == nil || u.hold.Err() == nil {
			continue
		}
		part := strings.Split(key, "/")
		if len(part) > 2 && part[0] == "certificates" && part[2] == certmagic.StorageKeys.Safe(domain) {
			return fmt.Errorf("%w, so %q was not modified: %w", ErrLockLost, key, u.hold.Err())
		}
	}
	return nil
}
