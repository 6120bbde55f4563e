package runcmd

import (
	"context"

	"holdfast"
)

// watchGates returns a function to call after the command. It names the armed files and
// objects that were written directly, which users easily mistake for a fenced write.
func (j *job) watchGates(lock heldLock) (report func()) {
	var bypassed []func(context.Context) bool
	for _, g := range j.gates {
		bypassed = append(bypassed, g.Watch(lock.(*holdfast.Grant).Token()))
	}
	return func() {
		for i, g := range j.gates {
			if bypassed[i](context.Background()) { // a gate bounds its own waits
				j.stderr.Printf("warning: %s was changed without passing its gate, so that write was not fenced; write through a client's gate, or print a local file's content under 'holdfast run --output'", g.Name)
			}
		}
	}
}
