package service

import (
	"slices"

	"holdfast/fence"
	"holdfast/internal/driver"
)

// CheckIncarnation refuses a call that is meant for another service, as a proxy with an
// outdated list of servers may deliver. An empty incarnation is accepted.
func (s *Service) CheckIncarnation(want string) error {
	if want == "" {
		return nil
	}
	if own := fence.Incarnation(s.node.Status().Incarnation).String(); want != own {
		e := Refuse(driver.Unavailable,
			"this server belongs to another lock service: its incarnation is %s, and the call is for %s", own, quote(want))
		e.Reason = driver.OtherService
		return e
	}
	return nil
}

// FollowMembers passes the members' client addresses to notify, now and after each change.
// A single node sends none until it is joined by another. notify must not block.
func (st *Stream) FollowMembers(notify func(addrs []string)) {
	s := st.call.s
	s.attachments.mu.Lock()
	defer s.attachments.mu.Unlock()
	st.onMembers = notify
	st.sendMembers(s.node.ClientAddresses())
}

// sendMembers requires attachments.mu.
func (st *Stream) sendMembers(addrs []string) {
	if st.onMembers != nil && !slices.Equal(addrs, st.members) && (len(addrs) > 1 || st.members != nil) {
		st.members = addrs
		st.onMembers(addrs)
	}
}

func (s *Service) membersChanged() {
	s.attachments.mu.Lock()
	defer s.attachments.mu.Unlock()
	addrs := s.node.ClientAddresses()
	for st := range s.attachments.streams {
		st.sendMembers(addrs)
	}
}
