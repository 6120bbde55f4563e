//go:build integration && linux

package conformance

import (
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/harness/proc"
)

// TestOneElection has a candidate of every language and holdfast elect share an election.
// Each takes over from a paused primary and from a killed one, and all can name the primary.
func TestOneElection(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*stage, *proc.Process){
		"paused": func(s *stage, p *proc.Process) { check(s, p.Pause(s.ctx)) },
		"killed": func(_ *stage, p *proc.Process) { p.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, languages[0])
			s.use(shared, "")
			first := s.startElectCommand("first")
			s.until("the command to be primary", func() bool { return string(s.get(s.lock).Value) == "first" })
			var candidates []*request
			for _, l := range languages {
				if s.language = l; l.prepare != nil {
					check(s, l.prepare())
				}
				a := s.start(shortTTL)
				candidates = append(candidates, a.queue(command{Op: "campaign", Value: a.label}))
			}
			s.startElectCommand("last")
			s.until("the second command to queue", func() bool { return s.get(s.lock).Waiters == len(languages)+1 })
			primary := first
			for i, c := range candidates {
				fail(s, primary)
				s.wantPrimary(c.granted().label, candidates[i:])
				primary = c.process
			}
			fail(s, primary)
			s.until("the second command to be primary", func() bool { return string(s.get(s.lock).Value) == "last" })
			if name == "paused" {
				for _, c := range candidates {
					c.resume()
					c.receive(c.losses, "lost")
					s.until(c.label+" to campaign again", func() bool { return slices.Contains(s.waiters(s.lock), c.label) })
				}
				s.wantPrimary("last", candidates)
			}
		})
	}
}

func (s *stage) startElectCommand(value string) *proc.Process {
	cmd := exec.Command(*holdfastProgram, "elect", s.lock, "--ttl", shortTTL.String(), "--value", value, "--", "sleep", "600")
	cmd.Env = append(proc.Environ(), "HOLDFAST_SERVER="+s.cluster.Endpoints())
	p := must(proc.Start(cmd))(s)
	s.Cleanup(p.Kill)
	return p
}

// wantPrimary requires that the CLI and the candidates all report the primary's value.
func (s *stage) wantPrimary(value string, candidates []*request) {
	s.Helper()
	if out := s.holdfast("elect", s.lock, "--show"); !strings.Contains(out, value) {
		s.Errorf("holdfast elect --show prints %q, want %q", out, value)
	}
	for _, c := range candidates {
		if e := c.inspect(); e.Value != value {
			s.Errorf("%s sees %+v, want the value %q", c.label, e, value)
		}
	}
}

// A standby without a value counted as a stalled waiter. Its term must still have no value.
func TestStandbyWithoutValueIsACandidate(t *testing.T) {
	t.Parallel()
	c := startCluster(t) // the metric covers all locks
	for _, l := range append(slices.Clone(languages), language{name: "elect"}) {
		if l.name == "go" {
			continue // holdfast elect uses package elect
		}
		t.Run(l.name, func(t *testing.T) {
			s := newStage(t, l)
			s.use(c, "")
			s.awaitNewestVersion()
			primary := s.rivalHolds()
			if l.json {
				s.start(longTTL).queue(command{Op: "campaign"})
			} else {
				cmd := exec.Command(*holdfastProgram, "elect", s.lock, "--", "sleep", "600")
				cmd.Env = append(proc.Environ(), "HOLDFAST_SERVER="+c.Endpoints())
				s.Cleanup(must(proc.Start(cmd))(s).Kill)
			}
			s.until("a candidate in the metrics", func() bool { return s.oldestWaiter("candidate") != "0" })
			if plain := s.oldestWaiter("plain"); plain != "0" {
				s.Errorf("a plain request has waited %s s", plain)
			}
			primary.release()
			s.until("the next term", func() bool { return s.get(s.lock).Waiters == 0 && len(s.holders(s.lock)) == 1 })
			if lock := s.get(s.lock); lock.HasValue {
				s.Errorf("the term has the value %q", lock.Value)
			}
			s.until("the metric to fall", func() bool { return s.oldestWaiter("candidate") == "0" })
		})
	}
}

// oldestWaiter returns the leader's longest wait of a kind, in seconds.
func (s *stage) oldestWaiter(kind string) string {
	res := must(http.Get(s.cluster.URL(s.leader().Client) + "/metrics"))(s)
	defer res.Body.Close()
	_, rest, _ := strings.Cut(string(must(io.ReadAll(res.Body))(s)), `holdfast_oldest_waiter_seconds{kind="`+kind+`"} `)
	seconds, _, _ := strings.Cut(rest, "\n")
	return seconds
}
