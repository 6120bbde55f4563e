package sim

import (
	"testing"
	"time"
)

// No two clients draw the same secrets, whoever was cloned from whom: those come
// from their IDs.
func TestClonesHaveIDsOfTheirOwn(t *testing.T) {
	w := healthyRun(t)
	w.clone(w.clients[0], time.Second)
	w.clone(w.clients[len(w.clients)-1], time.Second)
	w.clone(w.clients[0], time.Second)
	seen := map[int]string{}
	for _, c := range w.clients {
		if other, twice := seen[c.id]; twice {
			t.Errorf("%s and %s have the ID %d", c.name, other, c.id)
		}
		seen[c.id] = c.name
	}
	if len(seen) != w.Setup.Clients+3 {
		t.Errorf("%d clients after cloning three times", len(seen))
	}
}
