package runcmd

import (
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/flags"
)

// A restart of the database ended a nightly job, because the run inside it had a TTL of 15 s.
func TestInnerRunTakesTheJobsTTL(t *testing.T) {
	for name, c := range map[string]struct {
		outer, flags string
		quota, want  time.Duration
	}{
		"inside a job":         {"5m0s", "--wait=1h", 0, 5 * time.Minute},
		"with a key":           {"5m0s", "--once-for=k", 0, 5 * time.Minute},
		"within the quota":     {"5m0s", "", time.Minute, time.Minute},
		"in time for a retry":  {"5m0s", "--once-for=k --retry-failed --wait=2m", 0, 30 * time.Second},
		"its own TTL":          {"5m0s", "--ttl=20s", 0, 20 * time.Second},
		"its own schedule":     {"5m0s", "--schedule=*_*_*_*_* --time-zone=UTC", 0, 20 * time.Second},
		"outside a job":        {"", "", 0, holdfast.DefaultTTL},
		"a malformed variable": {"long", "", 0, holdfast.DefaultTTL},
		"an excessive one":     {"9h", "", 0, 5 * time.Minute},
	} {
		t.Setenv(flags.EnvJobTTL, c.outer)
		inWorld(t, name, func(w *world) {
			w.maxTTL = c.quota
			w.run(c.flags, 0, "")
			if w.session.TTL != c.want {
				w.Errorf("got the TTL %v, want %v", w.session.TTL, c.want)
			}
		})
	}
}
