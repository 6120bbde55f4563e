package relay

import (
	"context"
	"testing"

	"holdfast/cmd/internal/cli/sockets"
)

// If the command's socket has closed, the session with its port may be another client's.
func TestSessionOnTheReusedPortIsLeftAlone(t *testing.T) {
	w := &BypassWatch{
		Leads: func(context.Context, sockets.Connection) bool { return true },
		Find: func(context.Context, sockets.Connection) (Session, error) {
			return Session{ID: 7, IsHere: true, IsSameRole: true, HasWritten: true}, nil
		},
		End:    func(_ context.Context, id uint32) { t.Errorf("ended session %d", id) },
		doubts: map[string]string{},
	}
	w.lease, w.Stop = context.WithCancelCause(t.Context())
	w.judge(sockets.Connection{TCP: sockets.TCP{Inode: "closed"}, Look: 1})
	if cause := context.Cause(w.Context()); cause != nil {
		t.Errorf("stopped the command: %v", cause)
	}
}
