// Package zklock provides fenced locks on Apache ZooKeeper (tested with 3.8.0 and 3.9.3).
//
//	locker, err := zklock.New(zklock.Ensemble{Servers: []string{"zk1:2181", "zk2:2181", "zk3:2181"}}, nil)
//	…
//	grant, err := locker.Acquire(ctx, "invoices")
//
// Each locker has a ZooKeeper session on its own connection. A request creates an
// ephemeral node under the lock's name. The oldest node holds the lock; each waiter
// watches its own node and its predecessor. The token number is the node's czxid,
// which increases ensemble-wide across deletions, restarts and leader changes.
//
// All nodes are under [Ensemble.Root]:
//
//	lineage                        token domain and incarnation
//	sessions/SESSION               client description; ephemeral
//	locks/NAME/SESSION-LANE-N-…    one request; NAME is URL-escaped
//
// Clients need create, read, write and delete permissions there. Deleting a session's
// node ends the session, and deleting a request's node revokes its grant or removes
// it from the queue. Holders notice at their next keepalive, and waiters immediately.
// ZooKeeper removes the nodes of unused locks.
//
// An active locker costs one connection and one small write per keepalive. By default
// ZooKeeper allows 60 connections per address (maxClientCnxns).
//
// Restoring a backup rewinds transaction IDs, so token numbers would repeat. Clients
// that saw higher IDs fail to connect, but others cannot detect the restore. Delete
// the lineage node before any client connects, and restart the clients. The first one
// creates a new domain, whose tokens gates refuse until they are moved. A recreated
// ensemble gets a new domain automatically.
//
// The package implements the ZooKeeper protocol directly, because it must control
// every lease renewal and retry.
package zklock
