// Package pglock provides fenced locks with FIFO queues, stored in four PostgreSQL tables.
//
//	locker, err := pglock.Connect(ctx, "postgres://…", nil)
//	err = locker.Run(ctx, "invoices", func(ctx context.Context, g *holdfast.Grant) error { … })
//
// A lease is a row, independent of any connection, so the engine works through
// transaction-mode poolers. Each call is one statement that uses the database's
// clock, so a paused client holds no row locks. Token numbers come from a row that
// outlives the lock, and keep increasing across failovers and restores.
//
// Waiters are woken by NOTIFY on one dedicated connection. Behind a pooler, where
// that is not possible, a locker polls each lock about ten times a second, and more often
// while it changes hands quickly.
//
// Permits and shared locks are asked for as on the server, with Limit and Shared of
// cluster.AcquireOptions. A lock has at most 1,000 permits.
//
// The runs of [holdfast.FencedLocker.RunOnceFor] and [OnceFor] are kept in a fifth table.
package pglock
