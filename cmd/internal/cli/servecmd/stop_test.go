package servecmd

import (
	"os"
	"regexp"
	"testing"
	"time"

	"holdfast/server"
)

func TestHandoverTimeReachesTheServer(t *testing.T) {
	for setting, want := range map[time.Duration]time.Duration{0: -1, time.Minute: time.Minute} {
		cfg, err := serverConfig(t.Context(), &serveSettings{data: t.TempDir(), handoverTime: setting}, nil)
		if err != nil || cfg.HandoverTime != want {
			t.Errorf("--handover-time %v gives %v, %v; want %v", setting, cfg.HandoverTime, err, want)
		}
	}
}

func TestStopTimeoutIncludesTheHandover(t *testing.T) {
	for handover, want := range map[time.Duration]time.Duration{
		0:                          15 * time.Second,
		server.DefaultHandoverTime: 15 * time.Second,
		20 * time.Second:           28 * time.Second,
	} {
		if got := (&serveSettings{handoverTime: handover}).stopTimeout(); got != want {
			t.Errorf("--handover-time %v: a stop may take %v, want %v", handover, got, want)
		}
	}
}

// A supervisor that kills the member during its handover would release the remaining clients together.
func TestSupervisorsWaitForTheHandover(t *testing.T) {
	for file, limit := range map[string]string{
		"systemd/holdfast.service":                 `TimeoutStopSec=(\d+)`,
		"compose.yaml":                             `stop_grace_period: (\d+)s`,
		"helm/holdfast/templates/statefulset.yaml": `terminationGracePeriodSeconds: (\d+)`,
	} {
		text, err := os.ReadFile("../../../../deploy/" + file)
		if err != nil {
			t.Fatal(err)
		}
		seconds := func(pattern string) time.Duration {
			match := regexp.MustCompile(pattern).FindSubmatch(text)
			if match == nil {
				t.Fatalf("%s has no %s", file, pattern)
			}
			d, _ := time.ParseDuration(string(match[1]) + "s")
			return d
		}
		s := serveSettings{handoverTime: seconds(`HOLDFAST_HANDOVER_TIME(?:=|: |\s+value: )(\d+)s`)}
		if s.handoverTime <= server.DefaultHandoverTime || s.stopTimeout() >= seconds(limit) {
			t.Errorf("%s: the handover takes %v, and the supervisor waits %v", file, s.handoverTime, seconds(limit))
		}
	}
}
