//go:build linux || darwin

package supervise

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sys/unix"
)

var errStubGone = errors.New("the command was not started: its process was ended before it could run")

// handleStarted ties the stub's group to the guardian's life.
func (w *wrapper) handleStarted(pgid int) {
	w.pgid = pgid
	switch err := w.lifeline.armWrapper(pgid); {
	case errors.Is(err, unix.ESRCH):
		w.cancelLaunch(errStubGone)
	case err != nil:
		w.cancelLaunch(err)
	}
}

// launch lets the stub exec once everything that can terminate it is in place. Until then
// there is nothing to terminate, so no deadline is set, however slowly the helpers start.
func (w *wrapper) launch() {
	if w.launched || w.pgid == 0 || w.done || w.result.Err != nil {
		return
	}
	if lost := context.Cause(w.cmd.Lease.Context()); lost != nil {
		w.cancelLaunch(lost)
		return
	}
	killAt, needed := w.leaseEnd(), w.cmd.Grace
	if len(w.pending) == 0 { // a signal must not wait for the service to become faster
		needed += w.cmd.Headroom
	}
	if killAt-needed <= bootNow() {
		return // SIGTERM would follow soon: wait for a renewal, or for the loss
	}
	w.launched = true
	w.setDeadline(killAt)
	if w.interactive {
		w.term.Give(w.pgid)
	}
	exec := order{Op: orderExec, Service: w.cmd.Service}
	if !w.cmd.AllowsLeftovers {
		exec.Patience = leftoverWait
	}
	w.conn.send(exec)
}

// cancelLaunch records why the command is not started. A lost lease takes precedence,
// because it also ends the helpers.
func (w *wrapper) cancelLaunch(why error) {
	if lost := cmp.Or(context.Cause(w.cmd.Lease.Context()), w.result.Lost); lost != nil {
		w.result.Lost, why = lost, errors.New("the command was not started: "+w.cmd.Explain(lost))
	}
	w.result.Err = why
	w.conn.file.Close() // the guardian ends, and the stub with it
}
