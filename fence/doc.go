// Package fence defines fencing tokens, their order, and the check that a gate
// applies to them. It is shared by lock services and the resources they protect.
//
// A process that pauses for longer than its lease may resume after another has
// acquired the lock. No client can prevent this. The resource stays safe by
// remembering the highest token with which it was armed, called the mark, and accepting
// writes only with that token.
//
// See Kleppmann, "How to do distributed locking" (2016), and Burrows, "The
// Chubby lock service" (OSDI 2006), which calls the token a sequencer.
//
// The main entry points are [Token] and [Judge]. The package depends only on the
// standard library.
package fence
