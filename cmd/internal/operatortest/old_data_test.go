//go:build integration

package operatortest

import "testing"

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
