//go:build integration

package operatortest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/testbin"
)

// beforeTeamDeclarations is the last release in which only operators declared jobs.
const beforeTeamDeclarations = "73811f15"

// asClient runs a command of a binary with the client's directory, and returns its output.
func (s *site) asClient(binary, args string, code int) string {
	s.t.Helper()
	output, got := s.run(fmt.Sprintf(". client/env; %q %s", binary, args))
	if got != code {
		s.t.Fatalf("%s: exit code %d, want %d:\n%s", args, got, code, output)
	}
	return output
}

// dailyLine returns the arguments of a crontab line that was due so many hours ago, and its schedule.
func dailyLine(job string, now time.Time, hoursAgo int) (args, cron string) {
	cron = fmt.Sprintf("0 %d * * *", now.UTC().Add(-time.Duration(hoursAgo)*time.Hour).Hour())
	return fmt.Sprintf("run %s --schedule '%s' --time-zone UTC --ttl 5m -- true", job, cron), cron
}

// The leader alone decides what a client may declare, so an older member must apply the result alike.
func TestClientDeclaresBesideAnOlderMember(t *testing.T) {
	t.Parallel()
	current, released := testbin.Holdfast(t), testbin.Released(t, beforeTeamDeclarations)
	s := newSite(t, current, 3)
	s.start("n1", "n2")
	s.binary = released
	s.start("n3")
	s.binary = current
	s.awaitHealth()
	s.await("holdfast cluster transfer n1 && holdfast job set fixed --schedule @yearly --grace auto", 0, "")
	s.must(`echo "export HOLDFAST_SERVER=$NET.1:7433,$NET.2:7433" >>client/env`)

	now := time.Now()
	for job, binary := range map[string]string{"current": current, "released": released} {
		first, cron := dailyLine(job, now, 12)
		if output := s.asClient(binary, first, 0); output != "" {
			t.Errorf("the first run of %s printed: %s", job, output)
		}
		edited, newCron := dailyLine(job, now, 10)
		if output := s.asClient(binary, edited, 0); !strings.Contains(output, "was declared as "+cron) || !strings.Contains(output, "now declared as "+newCron) {
			t.Errorf("the edited line of %s printed: %s", job, output)
		}
		s.asClient(binary, "job retire "+job, 0)
		if output := s.asClient(binary, "job retire fixed", 1); !strings.Contains(output, "is an operator's") {
			t.Errorf("retiring an operator's job printed: %s", output)
		}
	}
	s.await("holdfast cluster status --hash --check", 0, "")
	s.await("holdfast cluster transfer n3 && holdfast job list", 0, `(?s)current +retired.*released +retired`)
	s.await("holdfast audit", 0, `retire-job.*certificate`)

	// An older leader refuses the declaration, but not the run.
	line, _ := dailyLine("later", now, 12)
	if output := s.asClient(current, line, 0); output != "" {
		t.Errorf("a run under the older leader printed: %s", output)
	}
}
