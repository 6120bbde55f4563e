// Package gooselock lets one github.com/pressly/goose/v3 process at a time migrate a
// database. The others wait for the lock, and then find nothing to do.
//
// On PostgreSQL, use [NewPostgresProvider]. The database then rolls back the migration of
// a process that has lost the lock, so no migration is applied twice:
//
//	config := gooselock.PostgresConfig{Lock: "migrations/shop"}
//	provider, err := gooselock.NewPostgresProvider(ctx, client.Locker(), db, files, config)
//
// On other databases, give goose a [Locker] and its [Locker.Store]. The store refuses to
// record a version once the process knows that the lock is lost, which rolls the migration
// back. A process that is paused between that check and its commit is not stopped.
//
// Only migrations that run in a transaction are protected. Other changes, such as
// "NO TRANSACTION" migrations and MySQL's DDL, are left unrecorded but are not rolled
// back, so they must be safe to repeat. See docs/guides/adaptors.md.
package gooselock
