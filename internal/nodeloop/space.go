package nodeloop

import (
	"fmt"
	"time"

	"holdfast/internal/planted"
	"holdfast/server/core"
)

// space tracks free disk space.
type space struct {
	askedAt       time.Duration
	free, reserve uint64
	low           bool
}

// full reports whether even a follower must stop appending.
func (s *space) full() bool { return s.free < s.reserve/2 }

func (l *Loop) checkSpace() {
	s, every := &l.space, l.cfg.SpaceInterval
	if s.low {
		every /= 10
	}
	if now := l.now(); s.askedAt == 0 || now-s.askedAt >= every {
		s.askedAt = now
		l.submit(DiskJob{Op: OpSpace})
	}
}

func (l *Loop) spaceMeasured(j DiskJob) {
	if j.Err != nil || planted.On("D3-no-watermark") {
		l.log.Warn("the free space is unknown", "error", j.Err)
		return
	}
	s, was := &l.space, l.space.low
	s.free, s.reserve, s.low = j.Free, j.Reserve, j.Free < j.Reserve
	if s.low && !was {
		l.log.Warn("too little space: new sessions, locks and values are refused", "free", s.free, "want", s.reserve)
	} else if was && !s.low {
		l.log.Info("enough space again", "free", s.free)
	}
	if s.low {
		l.HandOver("too little disk space")
	}
}

func (l *Loop) admitStorage(cmd core.Command) error {
	if l.space.low && !Urgent(cmd) {
		return fmt.Errorf("%w: %s; releases and keepalives go on", ErrOverloaded, l.unhealthy())
	}
	return nil
}
