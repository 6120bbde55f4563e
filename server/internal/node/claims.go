package node

import (
	"sync"

	"holdfast/internal/node/keyspace"
	"holdfast/server/core"
)

// claimWatches reports conditional puts of keys. One whose condition fails changes nothing
// and has no event, so only the log shows it.
type claimWatches struct {
	mu    sync.Mutex
	byKey map[string]map[*func()]struct{}
}

// WatchClaims calls notify when this member applies a transaction with a conditional put
// of key, whether or not the condition holds. It also calls notify when a snapshot replaces
// a part of the log, which may have had such a transaction. notify must not block.
func (n *Node) WatchClaims(key []byte, notify func()) (stop func()) {
	w, name := &n.claims, string(key)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = map[string]map[*func()]struct{}{}
	}
	if w.byKey[name] == nil {
		w.byKey[name] = map[*func()]struct{}{}
	}
	w.byKey[name][&notify] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.byKey[name], &notify); len(w.byKey[name]) == 0 {
			delete(w.byKey, name)
		}
	}
}

func (w *claimWatches) applied(commands []core.Command) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.byKey) == 0 {
		return
	}
	for _, command := range commands {
		if c, ok := command.(core.KVTxn); ok && len(c.Txn.If) > 0 {
			c.Txn.Walk(func(op keyspace.Op) {
				if put, ok := op.(*keyspace.Put); ok {
					w.notify(string(put.Key))
				}
			})
		}
	}
}

func (w *claimWatches) skippedEntries() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key := range w.byKey {
		w.notify(key)
	}
}

func (w *claimWatches) notify(key string) {
	for notify := range w.byKey[key] {
		(*notify)()
	}
}
