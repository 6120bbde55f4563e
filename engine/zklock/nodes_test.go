//go:build integration

package zklock

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"holdfast"
)

// Unknown children were ignored, so a lock that another library held was granted too.
func TestLockOfAnotherLibraryIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := newClient(t, 20*time.Second, w.z.Servers...)
	for library, prefix := range map[string]string{
		"Curator":      "_c_6f1c2f4e-52b1-4c0a-9d53-0e6a7b1c9d20-lock-",
		"kazoo":        "6f1c2f4e52b14c0a9d530e6a7b1c9d20__lock__",
		"kazoo reader": "6f1c2f4e52b14c0a9d530e6a7b1c9d20__rlock__",
	} {
		lock := rand.Text()
		folder := w.op.e.folderOf(lock)
		if err := w.op.ensure(w.op.ctx, folder, nil, container); err != nil {
			t.Fatal(err)
		}
		node, _, err := w.op.createAt(w.op.ctx, folder+"/"+prefix, nil, ephemeralSequential)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Acquire(t.Context(), lock); !errors.Is(err, holdfast.ErrInvalid) || !strings.Contains(err.Error(), node) {
			t.Fatalf("%s: got %v, want ErrInvalid with the node's name", library, err)
		}
		w.op.delete(t, node)
		release(t, c.must(t, lock))
	}
}

// A predecessor that had just left was watched for ever.
func TestMissingNodeIsNotWatched(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	present, missing := w.op.e.sessionNode(w.op.link.id), w.op.e.folderOf(rand.Text())
	if err := w.op.changed(t.Context(), present, missing); err != nil {
		t.Fatal(err)
	}
	var watched strings.Builder
	for _, s := range ensemble(t).All {
		watched.WriteString(s.Ask("wchp"))
	}
	if got := watched.String(); !strings.Contains(got, present) || strings.Contains(got, missing) {
		t.Errorf("want a watch on %s and none on %s, got:\n%s", present, missing, got)
	}
}
