package lockcmd

import (
	"strings"
	"testing"
	"time"

	"holdfast/engine/cluster"
)

func TestWhichLocksAreStuck(t *testing.T) {
	const short, long = time.Minute, 2 * time.Hour
	holds := func(kind string, held time.Duration) []cluster.Holder {
		return []cluster.Holder{{Kind: cluster.KindPlain, Held: short}, {Kind: kind, Held: held}}
	}
	waits := func(kind string, waited time.Duration) []cluster.Waiter {
		return []cluster.Waiter{{Kind: cluster.KindCandidate, Waited: long}, {Kind: kind, Waited: waited}}
	}
	rule := stuckRule{heldOver: time.Hour, waitedOver: time.Hour, except: []string{"daemons/"}}
	for name, c := range map[string]struct {
		lock cluster.Lock
		want string
	}{
		"short":        {cluster.Lock{Holders: holds("plain", short), Queue: waits("plain", short)}, ""},
		"long":         {cluster.Lock{Holders: holds("plain", long), Queue: waits("plain", long)}, "long-hold, long-wait"},
		"daemons/long": {cluster.Lock{Holders: holds("plain", long), Queue: waits("plain", long)}, ""},
		"election":     {cluster.Lock{Holders: holds("candidate", long), Queue: waits("candidate", long)}, ""},
		"minimum":      {cluster.Lock{Holders: holds("minimum", long), Queue: waits("minimum", long)}, ""},
		"standby":      {cluster.Lock{Queue: waits("standby", long)}, ""},
		"slow job":     {cluster.Lock{Holders: holds("job", long)}, "long-hold"},
		"hung job":     {cluster.Lock{Holders: []cluster.Holder{{Kind: "job", Overdue: true}}}, "overdue"},
		"old, short":   {cluster.Lock{Holders: holds("", short), Queue: waits("", short)}, ""},
		"old holder":   {cluster.Lock{Holders: holds("", long)}, "refused"},
		"old waiter":   {cluster.Lock{Queue: waits("", long)}, "refused"},
	} {
		c.lock.Name = name
		stuck, err := rule.findStuck([]*cluster.Lock{&c.lock})
		got := ""
		if err != nil && strings.Contains(err.Error(), "upgrade all servers") {
			got = "refused"
		} else if len(stuck) > 0 {
			got = stuck[0].describe()
		}
		if got != c.want {
			t.Errorf("%s: got %q (%v), want %q", name, got, err, c.want)
		}
	}
}

// A name that is copied from a file on macOS has its accents apart from their letters. No lock's name has.
func TestPrefixesMatchInEitherUnicodeForm(t *testing.T) {
	const typed, stored = "bu\u0308ro/", "b\u00fcro/"
	rule := stuckRule{prefix: typed, except: []string{typed + "daemon"}}
	if err := rule.normalize(); err != nil || rule.prefix != stored {
		t.Fatalf("got the prefix %+q (%v), want %+q", rule.prefix, err, stored)
	}
	hung := []cluster.Holder{{Kind: "job", Overdue: true}}
	stuck, err := rule.findStuck([]*cluster.Lock{
		{Name: stored + "daemon", Holders: hung},
		{Name: stored + "import", Holders: hung},
	})
	if err != nil || len(stuck) != 1 || stuck[0].Name != stored+"import" {
		t.Errorf("%d locks are stuck (%v), want only the import", len(stuck), err)
	}
}
