package dial

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/wire/holdfastv1"
)

// minAdoptionDelay is the least time for which a cluster must be missing before a client
// moves to its replacement.
const minAdoptionDelay = 3 * time.Second

type status = holdfastv1.GetStatusResponse

// service is what a client knows about the one service that it belongs to. Two services
// do not exclude each other's holders, and each reports the other's sessions as lost.
type service struct {
	pinned string // the required domain, or ""

	mu      sync.Mutex
	own     *status            // of one of its members; nil before the first connection
	members []string           // the addresses that they advertise
	others  map[string]*status // by endpoint: other services' answers during the current search
}

type domainMismatch struct{ error }

func (e domainMismatch) Unwrap() error { return e.error }

// otherService returns the error for a server of another service. format continues its first words.
func otherService(format string, args ...any) error {
	return driver.Because(driver.OtherService, fmt.Errorf("the server belongs to another lock service"+format, args...))
}

// IsMisconfigured reports whether err is a failure to connect that repeats until the
// client's or the server's settings change.
func IsMisconfigured(err error) bool {
	return IsTLSMismatch(err) || errors.As(err, new(domainMismatch))
}

// check returns an error if the server at endpoint may belong to another service.
func (s *service) check(endpoint string, got *status) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.own != nil && got.GetIncarnation() == s.own.GetIncarnation():
		return nil
	case s.pinned != "" && got.GetAppliedIndex() == 0, s.own != nil && got.GetIncarnation() == "":
		return errors.New("connected, but the server does not yet say which service it belongs to")
	case s.pinned != "" && got.GetDomain() != s.pinned:
		return domainMismatch{otherService(": its domain is %.32s, and this client requires %s", got.GetDomain(), s.pinned)}
	case s.own == nil:
		return nil
	}
	if s.others == nil || len(s.others) > 4*maxEndpoints {
		s.others = map[string]*status{}
	}
	if s.others[endpoint] = got; got.GetDomain() == s.own.GetDomain() {
		return otherService(", a copy of this client's (incarnation %.16s, not %.16s); if the service was restored, stop its old members",
			got.GetIncarnation(), s.own.GetIncarnation())
	}
	return otherService(" (domain %.32s, not %.32s); if the service was replaced on purpose, restart this client",
		got.GetDomain(), s.own.GetDomain())
}

// beginSearch forgets the other services that answered earlier, and may be gone.
func (s *service) beginSearch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.others = nil
}

// connected ends a search with a server that passed the check.
func (s *service) connected(got *status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A member that is still joining knows only the incarnation.
	if s.others = nil; got.GetIncarnation() != "" && (s.own == nil || got.GetAppliedIndex() > 0) {
		s.own = got
	}
}

// adoptReplacement moves the client to a service that was restored from its own, or that
// answers at all of endpoints, if any are given. It returns that service's status, or nil.
func (s *service) adoptReplacement(endpoints []string) *status {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.others {
		restored := other.GetDomain() == s.own.GetDomain() && other.GetEpoch() > s.own.GetEpoch()
		everywhere := !slices.ContainsFunc(endpoints, func(e string) bool { return s.others[e].GetIncarnation() != other.GetIncarnation() })
		if restored || everywhere && len(endpoints) > 0 {
			s.own, s.members, s.others = other, nil, nil
			return other
		}
	}
	return nil
}

// SetMembers records the addresses that the service's members advertise, and resolves
// their names while the resolver works.
func (d *Dialer) SetMembers(addrs []string) {
	addrs = slices.DeleteFunc(slices.Clone(addrs[:min(len(addrs), maxEndpoints)]), func(a string) bool { return CheckEndpoint(a) != nil })
	d.names.Prefetch(addrs)
	d.service.mu.Lock()
	defer d.service.mu.Unlock()
	d.service.members = addrs
}

// servers returns the configured endpoints, followed by the members' other addresses.
func (d *Dialer) servers() []string {
	d.service.mu.Lock()
	defer d.service.mu.Unlock()
	all := slices.Clone(d.Endpoints)
	for _, addr := range d.service.members {
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}

// isMember reports whether exactly one member advertises addr. Any other address may be
// that of a load balancer.
func (s *service) isMember(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.members, addr)
	return i >= 0 && !slices.Contains(s.members[i+1:], addr)
}
