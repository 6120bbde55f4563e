package redistest

import (
	_ "embed"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"holdfast/internal/testkit/testutil"
)

//go:embed testdata/clock.c
var clockSource []byte

// StartWithClock is [Start] for a server whose clock can be set with
// [Server.SetAhead]. It needs gcc, and works on Linux.
func StartWithClock(t testing.TB, settings ...string) *Server {
	t.Helper()
	dir := t.TempDir()
	source, library, ahead := filepath.Join(dir, "clock.c"), filepath.Join(dir, "clock.so"), filepath.Join(dir, "ahead")
	testutil.Check(t, os.WriteFile(source, clockSource, 0o600))
	testutil.Check(t, os.WriteFile(ahead, make([]byte, 8), 0o600))
	if out, err := exec.Command("gcc", "-shared", "-fPIC", "-O1", "-o", library, source).CombinedOutput(); err != nil {
		t.Fatalf("redistest: the clock (Debian: apt-get install gcc): %v\n%s", err, out)
	}
	s := System.launch(t, []string{"LD_PRELOAD=" + library, "CLOCK_AHEAD=" + ahead}, settings)
	s.ahead = ahead
	return s
}

// SetAhead sets the server's clock ahead of this machine's by d, in whole
// seconds. The server must have been started with [StartWithClock].
func (s *Server) SetAhead(d time.Duration) {
	s.t.Helper()
	f := testutil.Must(os.OpenFile(s.ahead, os.O_WRONLY, 0))(s.t)
	defer f.Close()
	if _, err := f.Write(binary.NativeEndian.AppendUint64(nil, uint64(d/time.Second))); err != nil {
		s.t.Fatal(err)
	}
}
