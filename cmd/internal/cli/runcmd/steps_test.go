package runcmd

import (
	"errors"
	"testing"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/driver"
)

const (
	nightly = "--schedule=@daily --time-zone=UTC "
	ranOnce = "acquire confirm start exit"
)

// A command that starts with its key unconfirmed can run again on another host.
func TestCommandStartsOnlyWithAConfirmedKey(t *testing.T) {
	for name, c := range map[string]struct {
		flags       string
		kind        driver.Kind
		code        int
		says, steps string
	}{
		"outage":             {"", driver.Unavailable, exit.Failure, notStarted, "acquire confirm refund"},
		"revoked":            {"", driver.NotHeld, exit.Lost, notStarted, "acquire confirm refund"},
		"expired":            {"", driver.SessionLost, exit.OK, "", "acquire confirm refund " + ranOnce},
		"expired, --no-wait": {"--no-wait", driver.SessionLost, exit.Lost, notStarted, "acquire confirm refund"},
	} {
		inWorld(t, name, func(w *world) {
			w.confirmErr = []error{&driver.Error{Kind: c.kind}}
			w.run(nightly+c.flags, c.code, c.says)
			w.took(c.steps)
		})
	}
}

func TestEndOfTheCommand(t *testing.T) {
	for name, c := range map[string]struct {
		result      supervise.Result
		code        int
		says, steps string
	}{
		"success":  {supervise.Result{}, exit.OK, "", ranOnce},
		"failure":  {supervise.Result{Code: 3}, 3, "stays open", ranOnce},
		"loss":     {supervise.Result{Lost: holdfast.ErrLost}, exit.Lost, "was terminated", ranOnce},
		"no start": {supervise.Result{Err: errors.New("no memory")}, exit.Failure, "no memory", "acquire confirm start refund"},
	} {
		inWorld(t, name, func(w *world) {
			w.result = c.result
			w.run("--once-for=k --retry-failed", c.code, c.says)
			w.took(c.steps)
		})
	}
}

func TestStepsAfterARefusal(t *testing.T) {
	for name, c := range map[string]struct {
		flags       string
		refusals    []error
		code        int
		says, steps string
	}{
		"lost session":         {"", []error{holdfast.ErrSessionLost}, exit.OK, "retrying", "acquire acquire start"},
		"lost session in cron": {nightly, []error{holdfast.ErrSessionLost}, exit.OK, "", "acquire " + ranOnce},
		"short outage":         {"--wait=1m", []error{errDown}, exit.OK, "still trying", "acquire acquire start"},
		"long outage":          {"--wait=50ms", []error{errDown, errDown}, exit.Unreachable, "down", "acquire acquire"},
		"older server":         {nightly, []error{used(running), used(succeeded)}, exit.OK, "", "acquire acquire"},
		"other work":           {nightly + "--no-wait", []error{holdfast.ErrBusy}, exit.Conflict, "was not run", "acquire report"},
	} {
		inWorld(t, name, func(w *world) {
			w.refusals = c.refusals
			w.run(c.flags, c.code, c.says)
			w.took(c.steps)
		})
	}
}
