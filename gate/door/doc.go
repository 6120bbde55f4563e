// Package door implements admission control for the HTTP, gRPC and Connect gates. It
// checks fencing tokens, tracks in-flight requests and stores marks.
//
// A [Door] is an admission barrier for one resource and one lock. A new holder calls
// [Door.Arm], which waits for all requests with lower tokens to finish and then stores
// the new mark durably. Lower tokens that arrive meanwhile wait, and are refused once
// the mark is raised. A request calls [Door.Enter] with its token, which must be the
// mark, and [Visit.Leave] when it completes.
//
// Only one process may guard a resource. [SQLiteMarks] locks its file and
// [PostgresMarks] takes a database lock, so a second process fails or waits as a
// standby. Doors in one process share one [Marks]. Requests admitted by a killed
// process may still be running, so its successor waits for Config.MaxRequest before
// raising a mark.
package door
