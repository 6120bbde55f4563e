// Package pgrelay puts a loopback relay between an unedited program and PostgreSQL, for
// "holdfast run --fence".
//
// A [Target] is the database that an environment variable names. A [Relay] logs in there for
// each of the program's connections, joins the session to a fencing token, and then only
// copies bytes. Safety does not depend on the relay running: the next holder's arming ends the
// joined sessions in the database.
package pgrelay
