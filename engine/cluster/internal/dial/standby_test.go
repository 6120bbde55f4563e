package dial

import (
	"context"
	"testing"
	"time"

	"holdfast/internal/testkit/virtual"
)

// use keeps standbys beside c for so long, while its server has the given response time.
func (f *fixture) use(c *Conn, length, responseTime time.Duration) {
	ctx, cancel := context.WithTimeout(f.t.Context(), length)
	defer cancel()
	f.dialer.KeepStandbys(ctx, c, func() time.Duration { return responseTime })
}

func TestStandbysAreKeptOnlyWithTLS(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		secure := newTLSFixture(t, prompt)
		secure.use(secure.connect(), maxStandbyPause, 0)
		secure.wantDials(3)

		plain := newFixture(t, prompt)
		plain.use(plain.connect(), time.Minute, 0)
		plain.wantDials(1)
	})
}

func TestStandbysArePostponedAfterAReconnect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newTLSFixture(t, prompt)
		f.lose(f.connect())
		conn := f.connect()
		for range 20 { // the pause is random
			f.use(conn, recoveryPause, 0)
		}
		f.wantDials(2)
		f.use(conn, recoveryPause+maxStandbyPause, 0)
		f.wantDials(4)
	})
}

func TestStandbysArePostponedWhileTheServiceIsSlow(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newTLSFixture(t, prompt)
		conn := f.connect()
		f.use(conn, time.Minute, 400*time.Millisecond)
		f.wantDials(1)
		f.use(conn, maxStandbyPause, 250*time.Millisecond)
		f.wantDials(3)
	})
}
