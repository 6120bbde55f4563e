package service

import (
	"cmp"
	"context"
	"time"

	"holdfast/internal/node/keyspace"
	"holdfast/server/core"
)

const (
	// maxLeaving failed calls repeat their clean-up at once. The others wait for their turn.
	maxLeaving = 64
	leaveRetry = 100 * time.Millisecond
)

// leaveTxn deletes the key that a failed call has written. It may be applied late or
// twice, because it does nothing once a later call has rewritten the key.
func leaveTxn(name []byte, own *keyspace.KeyValue) *keyspace.Txn {
	key := keyspace.Span{Key: own.Key}
	var remove keyspace.Op = &keyspace.Delete{Span: key}
	if own.Version > 1 {
		// An earlier call has written the key too. If the key is the head, that call
		// may have returned, and its caller then holds the lock.
		isHead := keyspace.Compare{Span: queueSpan(name), Target: keyspace.CompareCreate, Result: keyspace.Greater, Number: own.CreateRevision - 1}
		remove = &keyspace.Txn{If: []keyspace.Compare{isHead}, Else: []keyspace.Op{remove}}
	}
	unchanged := keyspace.Compare{Span: key, Target: keyspace.CompareMod, Number: own.ModRevision}
	return &keyspace.Txn{If: []keyspace.Compare{unchanged}, Then: []keyspace.Op{remove}}
}

// departure is the clean-up of a failed call. It can outlive that call.
type departure struct {
	call   *Call
	txn    *keyspace.Txn
	lease  int64
	caller uint64
}

// try reports whether the leader has decided on the clean-up.
func (d departure) try(ctx context.Context) bool {
	_, err := d.call.writeAs(context.WithoutCancel(ctx), anyCaller, func(a core.Actor) core.Command {
		// The lease's owner cleans up, even if the caller's credential was removed meanwhile.
		return core.KVTxn{Txn: d.txn, Actor: core.Actor{ID: cmp.Or(d.call.s.leaseHolder(d.lease).Owner, d.caller), Policy: a.Policy}}
	})
	return !temporary(err)
}

// repeat tries until the leader decides or the node stops. A key that stayed behind
// would become the head, and nobody would know that it holds the lock.
func (d departure) repeat(ctx context.Context) {
	s := d.call.s
	select {
	case s.keys.leaving <- struct{}{}:
		defer func() { <-s.keys.leaving }()
	case <-s.node.Done():
		return
	}
	for !d.try(ctx) {
		select {
		case <-time.After(leaveRetry):
		case <-s.node.Done():
			return
		}
	}
}
