// Package memlock runs the Holdfast lock service in memory, using the server's lock
// and lease state machines without a log, disk or network. Use it in tests, or for
// fenced locks between goroutines. It supports [holdfast.FencedLocker.RunOnceFor], and every
// field of cluster.AcquireOptions except Value.
//
// State is not persistent. By default each service has a new token domain, so
// existing gates refuse its tokens until an operator moves them.
//
// Its lockers report each change of a lock's holder to [holdfast.FencedLocker.Observe], so they
// can follow an election.
//
// A [Service] created in a testing/synctest bubble runs on virtual time, and so do its lockers,
// which use the service's clock by default. Only a locker whose driver wraps [Service.Driver]
// needs a Clock based on package time.
package memlock
