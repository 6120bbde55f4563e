//go:build integration

package operatortest

import (
	"testing"

	"holdfast/internal/testkit/testbin"
)

// atVersion9 is release 0.6.0. Its recorded cluster has a held lock, and a job whose key
// "monday" has finished.
const atVersion9 = "0409935"

// wantRecordedState checks the recorded lock and key, at the lowest cluster version or above.
func (s *site) wantRecordedState() {
	s.t.Helper()
	s.await("holdfast cluster status", 0, `cluster version [1-9]\d;`)
	s.await("holdfast run held --no-wait -- touch overlap", 75, "")
	s.await("holdfast run job --once-for monday -- touch repeated", 75, `"monday" succeeded`)
	s.await("holdfast run job --once-for tuesday -- touch ran", 0, "")
	s.must("test ! -e overlap; test ! -e repeated; test -e ran")
}

func TestOldMembersStartTogether(t *testing.T) {
	t.Parallel()
	s := recordedSite(t, atVersion9, "init")
	s.startAll()
	s.wantRecordedState()
	s.await("holdfast cluster status --hash --check", 0, "")
}

func TestOldMembersStartWithoutTheThird(t *testing.T) {
	t.Parallel()
	s := recordedSite(t, atVersion9, "init")
	s.start("n1", "n2")
	s.wantRecordedState()
	s.start("n3")
	s.awaitHealth()
}

// Release 0.13.0 raises no version while a member is down. The command refuses such a
// cluster, and one upgraded member is enough to raise it, even if it does not lead.
func TestUpgradeOfAClusterBelowTheLowestVersion(t *testing.T) {
	t.Parallel()
	released := testbin.Released(t, testbin.LastRelease(t))
	s := recordedSite(t, atVersion9, "init")
	current := s.binary
	s.binary = released
	s.start("n1", "n2")
	s.binary = current
	s.await("holdfast cluster status", 0, `cluster version 9;`)
	s.await("holdfast run other -- touch served || exit 1", 1, "upgrade the servers first")
	s.must("test ! -e served")

	s.await("holdfast cluster transfer n1", 0, "")
	s.stop("n2")
	s.start("n2")
	s.wantRecordedState()
}
