// Package zklock takes fenced locks in Apache ZooKeeper (tested with 3.8.0).
//
//	locker, err := zklock.New(zklock.Ensemble{Servers: []string{"zk1:2181", "zk2:2181", "zk3:2181"}}, nil)
//	…
//	grant, err := locker.Acquire(ctx, "invoices")
//
// The recipe: a locker's session is a ZooKeeper session, on a connection of its
// own. A request creates an ephemeral node below the lock's name; the one that
// was created first holds the lock, and each other watches the one before it, and
// itself. A grant's token number is the transaction that created its node (czxid).
// ZooKeeper counts those for the whole ensemble, and they rise through every
// deletion, restart and change of leader.
//
// What is stored, below [Ensemble.Root]:
//
//	lineage                        the fence domain and incarnation of the tokens
//	sessions/SESSION               who it is, for people; ends with its session
//	locks/NAME/SESSION-LANE-N-…    one request; NAME is escaped as in a URL
//
// Clients need the rights to create, read, write and delete there. An operator
// who deletes the node of a session ends it, and who deletes that of a request
// takes the grant or the place in the queue away; a holder is told with its next
// keepalive, and who waits at once. The node of a lock that nobody uses is removed by ZooKeeper.
//
// Each locker in use costs one connection, and one small write per keepalive.
// ZooKeeper allows 60 connections from one address (maxClientCnxns).
//
// After a restore from a backup, transactions begin where the backup had them,
// and numbers that were handed out since come again. Programs that have seen
// higher ones find no server that takes them, and say so. Others cannot know. So
// delete the node lineage before any client comes, and restart the clients: the
// first draws a new fence domain, whose tokens gates refuse until they are moved
// to it. An ensemble that was founded anew has a new domain by itself.
//
// The package speaks ZooKeeper's protocol itself, since a lease must not be
// renewed, and a request not be repeated, behind its back. It imports holdfast,
// driver and fence. Start reading at [New], then [engine.Open] for time and
// request.go for the queue.
package zklock
