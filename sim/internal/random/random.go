package random

import (
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// stream is a source of random numbers of its own for one purpose, so that one
// purpose that draws more does not change what another one gets.
func Stream(seed uint64, purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

func Pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// between draws a duration from a range.
func Between(r *rand.Rand, least, most time.Duration) time.Duration {
	if most <= least {
		return least
	}
	return least + time.Duration(r.Int64N(int64(most-least)))
}

// chance is true n times in a million.
func Chance(r *rand.Rand, n int) bool { return n > 0 && r.IntN(1_000_000) < n }
