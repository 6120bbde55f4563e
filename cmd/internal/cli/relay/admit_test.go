package relay

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast"
)

type lease struct {
	ctx  context.Context
	left time.Duration
}

func (l lease) Context() context.Context { return l.ctx }
func (l lease) Deadline() time.Duration  { return l.left }

func TestLost(t *testing.T) {
	errRevoked := errors.New("revoked")
	revoked, revoke := context.WithCancelCause(t.Context())
	revoke(errRevoked)
	for name, c := range map[string]struct {
		lease lease
		want  error
	}{
		"held":                    {lease{t.Context(), time.Nanosecond}, nil},
		"at its deadline":         {lease{t.Context(), 0}, holdfast.ErrLost},
		"resumed after a pause":   {lease{t.Context(), -time.Hour}, holdfast.ErrLost},
		"revoked with time left":  {lease{revoked, time.Hour}, errRevoked},
		"revoked and out of time": {lease{revoked, 0}, errRevoked},
	} {
		if got := Lost(c.lease); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestAdmits(t *testing.T) {
	for answer, want := range map[Answer]struct{ held, lost bool }{
		Recorded:    {true, true},
		Unavailable: {true, false},
		Stale:       {false, false},
		Failed:      {false, false},
	} {
		held, lost := Admits(answer, nil), Admits(answer, holdfast.ErrLost)
		if held != want.held || lost != want.lost {
			t.Errorf("answer %d: got %t with the lease and %t without, want %+v", answer, held, lost, want)
		}
	}
}
