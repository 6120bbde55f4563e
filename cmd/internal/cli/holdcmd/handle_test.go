package holdcmd

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/fence"
	"holdfast/internal/testkit/testutil"
)

// A damaged handle file is refused without showing its secret, or is still a whole handle.
func TestRandomlyDamagedHandles(t *testing.T) {
	secret := strings.Repeat("5ec2e7ab", 8)
	random := rand.New(rand.NewPCG(1, 2))
	path := filepath.Join(testutil.MemoryDir(t), "handle")
	token := fence.Token{Domain: fence.Domain{1}, Incarnation: 2, Lock: "a/ü", Mode: fence.Exclusive, Number: 3}
	whole := handle{Version: handleVersion, Lock: token.Lock, Token: token.String(), Session: "17." + secret, Servers: "a:1,b:2"}
	testutil.Check(t, whole.write(path))
	testutil.Must(parseHandle(path))(t)
	text := testutil.Must(os.ReadFile(path))(t)
	pieces := []string{"", `"`, ",", ".", "{", "}", "\\", "\x00", "\xff", "\r\n", "\ufeff", "null", "-1", `,"servers":""`}
	for range 2000 {
		from := random.IntN(len(text))
		to := min(from+[]int{0, 1, 8, len(text)}[random.IntN(4)], len(text))
		damaged := slices.Concat(text[:from], []byte(pieces[random.IntN(len(pieces))]), text[to:])
		testutil.Check(t, os.WriteFile(path, damaged, 0o600))
		h, err := parseHandle(path)
		if err != nil {
			if strings.Contains(err.Error(), secret[:12]) {
				t.Fatalf("%q: %v", damaged, err)
			}
			continue
		}
		testutil.Check(t, h.markReleased())
		if again, err := parseHandle(path); err != nil || *again != *h || h.token.Lock != h.Lock {
			t.Fatalf("%q was read as %+v, and after its release as %+v, %v", damaged, h, again, err)
		}
	}
}
