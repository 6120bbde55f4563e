//go:build integration && linux

package commandtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/mariatest"
)

// BenchmarkMySQLRelay's rounds alternate the mysql client alone and under run --fence.
var relayRounds = flag.Int("mysql-relay-rounds", 5, "the rounds of BenchmarkMySQLRelay")

func BenchmarkMySQLRelay(b *testing.B) {
	for name, launch := range map[string]func(...string) (*mariatest.Server, error){"MySQL": mariatest.StartMySQLOnDisk, "MariaDB": mariatest.StartOnDisk} {
		b.Run(name, func(b *testing.B) {
			server, err := (&flavor{name: name, launch: launch}).start()
			check(b, err)
			defer server.Stop()
			s, script := newMySQLShop(b, server), filepath.Join(b.TempDir(), "inserts.sql")
			s.install()
			check(b, os.WriteFile(script, []byte(strings.Repeat("INSERT INTO item VALUES (1);\n", 10000)), 0o600))
			var ratios []float64
			var peakKB float64
			for range *relayRounds {
				start := time.Now()
				s.sh(mysql + "<" + script).expect(0)
				direct := time.Since(start)
				// The command's parent is the guardian, whose parent is run.
				out := s.client(mysql + "<" + script + `; grep VmHWM /proc/$(awk '/PPid/ {print $2}' /proc/$PPID/status)/status`).expect(0)
				fenced := time.Since(start) - direct
				var kB float64
				_, err := fmt.Sscan(regexp.MustCompile(`\d+ kB`).FindString(out), &kB)
				check(b, err)
				ratios, peakKB = append(ratios, fenced.Seconds()/direct.Seconds()), max(peakKB, kB)
				b.Logf("direct %v, fenced %v", direct, fenced)
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "times")
			b.ReportMetric(peakKB/1000, "MB")
		})
	}
}
