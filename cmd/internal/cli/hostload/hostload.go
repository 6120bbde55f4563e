// Package hostload makes "holdfast run" commands take turns to start on an overloaded Linux host.
// Hundreds that start together would otherwise keep every holder and member on that host from
// running for longer than a lease. A command waits only for other commands that are starting.
//
// The turn begins in an init function, because initializing the other packages is the largest cost
// of a start. Go initializes a package after its imports, so this one must import very little.
package hostload

var endTurn = func() {}

// EndTurn lets the next command start. The main function must call it once, before anything else.
func EndTurn() { endTurn() }
