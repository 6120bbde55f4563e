//go:build integration

package etcdtest_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"holdfast/internal/testkit/etcdtest"
)

// TestCluster: the other two elect a leader when the first is killed, and what
// was written is there when all were killed and started again.
func TestCluster(t *testing.T) {
	c, err := etcdtest.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	post := func(member int, path, question string) string {
		r, err := http.Post("http://"+c.Endpoints()[member]+path, "application/json", strings.NewReader(question))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		answer, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v", path, r.Status, err)
		}
		return string(answer)
	}
	first := c.Leader(t)
	post(first, "/v3/kv/put", `{"key":"aw==","value":"a2VwdA=="}`)
	c.Kill(first)
	if next := c.Leader(t); next == first {
		t.Errorf("member %d leads, and was killed", next)
	}
	for i := range c.Endpoints() {
		c.Kill(i)
	}
	c.Restart(t)
	for i := range c.Endpoints() {
		if kv := post(i, "/v3/kv/range", `{"key":"aw=="}`); !strings.Contains(kv, "a2VwdA==") {
			t.Errorf("member %d forgot what was written: %s", i, kv)
		}
	}
}
