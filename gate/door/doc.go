// Package door is what the gates for requests have in common: who may go in
// with which fencing token, who is still inside, and what the gate remembers.
//
// A [Door] guards one resource for one lock. A request enters with its token
// and leaves when its final answer is there. A higher token waits until all
// with a lower one have left; only then the mark rises, on disk first, and the
// request goes in. Whoever comes with a lower token meanwhile waits, and is
// refused once the mark has risen. So when Arm returns, nothing that was let in
// before can still take effect (rule E1).
//
// One process guards a resource. [SQLiteMarks] holds its file locked, and
// [PostgresMarks] a lock in the database, so that a second process is refused, or
// stands by; several doors of one process share one [Marks].
// What a process had let in when it was killed may still be at work: after that,
// a mark rises only when Config.MaxRequest has passed.
//
// Packages httpgate and others put doors in front of servers. The package
// imports package fence and no other public package of ours. Start reading at [Door.Enter].
package door
