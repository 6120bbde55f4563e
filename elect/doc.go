// Package elect elects a primary among a group of processes. An [Elector] runs a
// function while its process holds a lock, and campaigns again after any lost lease,
// outage, revocation or service error. [Elector.Standing] and [Elector.Check] report
// its status, for example to a readiness probe.
//
// The lock comes from a [holdfast.FencedLocker], so the function has a fencing token.
// Its context is cancelled by the local clock before the lease can pass to another
// candidate. The lock is released only after the function returns, so in an orderly
// handover primaries never overlap. Still pass the token to a gate at the resource: a
// paused primary cannot know that it has been replaced.
//
// Any client can [Follow] an election on the Holdfast server, PostgreSQL, etcd or memlock.
// An optional [Board] lets the primary publish a value, and supports a preferred candidate
// (see Options.Prefer).
//
// On engines without tokens, such as Redis, use an [EfficiencyElector]. It suits work
// that tolerates occasionally having two primaries.
package elect
