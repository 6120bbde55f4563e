package clustercmd

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/render"
)

const checkHelp = `The exit code is 0 whenever a member answers. With --check, it is 69 if the
cluster has no working leader, and 1 if any member is not ready or the addresses
belong to more than one service.

`

// check returns the error that --check exits with.
func (s *survey) check() error {
	led, ready := false, 0
	for _, m := range s.members {
		if m.own != nil && m.own.Ready {
			ready++
			led = led || m.own.LeaderID == m.ID
		}
	}
	hidden := slices.IndexFunc(s.members, func(m memberStatus) bool { return m.own == nil && s.followed(m) })
	switch {
	case !led && hidden >= 0:
		leader := s.members[hidden]
		return exit.WithCode(exit.Unreachable, fmt.Errorf("other members follow %s, but this command cannot reach it at %s, for the reason above",
			render.MemberName(leader.Member), leader.ClientAddr))
	case !led:
		return exit.WithCode(exit.Unreachable, errors.New("no leader answers and is ready; a majority of the members must be running and connected"))
	case ready < len(s.members):
		return fmt.Errorf("not ready: %d of %d members", len(s.members)-ready, len(s.members))
	}
	return nil
}
