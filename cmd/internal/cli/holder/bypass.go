package holder

import (
	"cmp"
	"context"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
)

// watchGates returns a function to call after the command. It fails the run if an armed file or
// object was written directly, which users easily mistake for a fenced write.
func (j *Job) watchGates(lock Lock) (check func(*supervise.Result)) {
	var bypassed []func(context.Context) bool
	for _, g := range j.Gates {
		bypassed = append(bypassed, g.Watch(lock.(*holdfast.Grant).Token()))
	}
	return func(end *supervise.Result) {
		for i, g := range j.Gates {
			// A gate bounds its own waits. The file of --output is checked when it is published.
			if bypassed[i](context.Background()) && g.Flag != "--output" {
				j.Stderr.Printf("%s was changed without passing its gate, so that write was not fenced; write through a client's gate, or print a local file's content under 'holdfast run --output'", g.Name)
				end.Code = cmp.Or(end.Code, exit.Failure)
			}
		}
	}
}
