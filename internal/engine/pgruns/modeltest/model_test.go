//go:build integration

package modeltest

import (
	"flag"
	"os"
	"testing"

	"holdfast/internal/testkit/pgtest"
)

const (
	defaultHistories   = 90
	exclusiveHistories = 60 // the others also ask for permits and shared locks
)

var (
	histories = flag.Uint64("histories", defaultHistories, "the number of histories")
	firstSeed = flag.Uint64("seed", 1, "the seed of the first history")
)

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

func TestEngineAgreesWithServer(t *testing.T) { compareHistories(t, newDatabase(t)) }

func TestListsAgreeWithServer(t *testing.T) {
	db := newDatabase(t)
	db.usesLists = true
	compareHistories(t, db)
}

func compareHistories(t *testing.T, db *database) {
	reached, steps := coverage{}, 0
	for seed := *firstSeed; seed < *firstSeed+*histories; seed++ {
		h := generate(db, seed)
		if h.failure != "" {
			t.Fatalf("history %d fails after %d steps. Shortened:\n%v\nTo replay it: go test -tags integration ./internal/engine/pgruns/modeltest -seed %[1]d -histories 1",
				seed, len(h.steps), shorten(db, h))
		}
		if *histories == 1 {
			t.Logf("history %d:\n%v", seed, h)
		}
		reached.add(h)
		steps += len(h.steps)
	}
	t.Logf("%d histories with %d steps agree. They reached:\n%v", *histories, steps, reached)
	if *firstSeed == 1 && *histories >= defaultHistories {
		for _, name := range reached.missing() {
			t.Errorf("no history reached the situation %q: change the generator's frequencies", name)
		}
	}
}
