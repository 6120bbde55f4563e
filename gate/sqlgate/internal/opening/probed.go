package opening

import (
	"runtime"
	"sync"
	"weak"
)

// probes maps a weak pointer to each live pool to the result of Probed.
var probes sync.Map

// Probed returns the set of schemas that have passed the probe on pool.
func Probed[Pool any](pool *Pool) *sync.Map { return register(pool, new(sync.Map)) }

// ShareProbes makes a new wrapper of pool use the pool's set.
func ShareProbes[Wrapper, Pool any](wrapper *Wrapper, pool *Pool) { register(wrapper, Probed(pool)) }

func register[Pool any](pool *Pool, schemas *sync.Map) *sync.Map {
	key := any(weak.Make(pool))
	actual, known := probes.LoadOrStore(key, schemas)
	if !known {
		runtime.AddCleanup(pool, probes.Delete, key)
	}
	return actual.(*sync.Map)
}
