package holder

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast"
	"holdfast/internal/base/platform"
	"holdfast/internal/driver"
)

// Every lease that was not renewed in time got the same sentence.
func TestReasonOfALapse(t *testing.T) {
	type attempt struct {
		second int // of its end
		err    error
	}
	var (
		timeout    = context.DeadlineExceeded
		refused    = fmt.Errorf("dial:\n\t%w", platform.ErrConnRefused)
		leaderless = driver.Because(driver.NoLeader, errors.New("timed out"))
		stopping   = &pgconn.PgError{Code: "57P03", Message: "the database system is shutting down"}
		terminated = &pgconn.PgError{Code: "57P01", Message: "terminating connection"}
		badLogin   = &pgconn.PgError{Code: "28P01", Message: "password authentication failed"}
		full       = &pgconn.PgError{Code: "53300", Message: "too many clients"}
	)
	for _, c := range []struct {
		name, says, lacks string
		attempts          []attempt
	}{
		{"dropped packets", "did not answer", "paused", []attempt{{4, timeout}, {6, timeout}, {8, timeout}}},
		{"a stopped service", "refused connections", "\n", []attempt{{2, refused}, {5, refused}, {8, timeout}}},
		{"one member down, and no way to the others", "others did not answer", "stopped", []attempt{
			{3, errors.Join(refused, driver.SilentAddress)}, {6, refused}, {9, timeout},
		}},
		{"a lost majority", "knew no leader", "did not answer", []attempt{{2, refused}, {5, leaderless}, {8, timeout}}},
		{"a shutdown", "as when it shuts down", "paused", []attempt{{2, stopping}, {5, refused}, {8, refused}}},
		{"a new password", "refused the login (: password", "57P01", []attempt{
			{2, terminated}, {5, badLogin}, {8, timeout},
		}},
		{"another error", "failed (: too many clients", "stopped", []attempt{{2, full}, {5, full}, {8, timeout}}},
		{"a pause", "paused, and tried no renewal for 10s", "answer", nil},
		{"a pause during an attempt", "paused", "answer", []attempt{{9, timeout}}},
		{"a renewal after the pause", "paused, and tried no renewal for 9s", "answer", []attempt{{9, nil}}},
		{"a renewal after the outage", "refused connections", "paused", []attempt{{3, refused}, {6, refused}, {9, nil}}},
		{"an earlier outage", "paused", "refused", []attempt{{1, refused}, {2, nil}}},
	} {
		var r renewals
		start := time.Unix(0, 0)
		r.begin(start, start)
		for _, a := range c.attempts {
			r.note(holdfast.PulseInfo{Err: a.err}, start.Add(time.Duration(a.second)*time.Second))
		}
		got := r.longestLapse(start.Add(10*time.Second)).explain("the database", 4*time.Second)
		if !strings.Contains(got, c.says) || strings.Contains(got, c.lacks) {
			t.Errorf("%s: got %q, want %q and no %q", c.name, got, c.says, c.lacks)
		}
	}
}
