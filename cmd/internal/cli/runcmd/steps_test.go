package runcmd

import (
	"errors"
	"testing"
	"time"

	"holdfast"
	"holdfast/cmd/internal/cli/backend"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/holder"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/internal/driver"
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
		"outage":             {"", driver.Unavailable, exit.Failure, holder.NotStarted, "acquire confirm refund"},
		"revoked":            {"", driver.NotHeld, exit.Lost, holder.NotStarted, "acquire confirm refund"},
		"expired":            {"", driver.SessionLost, exit.OK, "", "acquire confirm refund " + ranOnce},
		"expired, --no-wait": {"--no-wait", driver.SessionLost, exit.Lost, holder.NotStarted, "acquire confirm refund"},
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
		"lost session":           {"", []error{holdfast.ErrSessionLost}, exit.OK, "retrying", "acquire acquire start"},
		"lost session in cron":   {nightly, []error{holdfast.ErrSessionLost}, exit.OK, "", "acquire " + ranOnce},
		"lost sessions of a try": {"--no-wait", []error{holdfast.ErrSessionLost}, exit.Unreachable, "session", "acquire"},
		"short outage":           {"--wait=1m", []error{errDown}, exit.OK, "still trying", "acquire acquire start"},
		"long outage":            {"--wait=50ms", []error{errDown, errDown}, exit.Unreachable, "down", "acquire acquire"},
		"long wait":              {"", []error{errStaysQueued}, exit.OK, "waiting for lock", "acquire start"},
		"long wait, code 0":      {"--conflict-exit-code=0", []error{errStaysQueued}, exit.OK, "", "acquire start"},
		"older server":           {nightly, []error{used(running), used(succeeded)}, exit.OK, "", "acquire acquire"},
		"other work":             {nightly + "--no-wait", []error{holdfast.ErrBusy}, exit.Conflict, "was not run", "acquire report"},
	} {
		inWorld(t, name, func(w *world) {
			w.refusals = c.refusals
			w.run(c.flags, c.code, c.says)
			w.took(c.steps)
		})
	}
}

// The refund of a revoked grant fails, and run warned although the key was free.
func TestWarningOfAUsedKey(t *testing.T) {
	for name, lookErr := range map[string]error{"free": nil, "unknown": errDown} {
		inWorld(t, name, func(w *world) {
			w.refundErr = &driver.Error{Kind: driver.SessionLost}
			w.confirmErr = []error{w.refundErr}
			w.look = func() (backend.Look, error) { return backend.Look{}, lookErr }
			w.run(nightly, exit.OK, map[string]string{"unknown": "may count as used"}[name])
		})
	}
}

func TestLeaseOfAScheduledJob(t *testing.T) {
	const s, usual = time.Second, 2500 * time.Millisecond
	for _, c := range []struct {
		flags            string
		quota, ttl, pace time.Duration
	}{
		{"@daily", 0, 300 * s, usual},
		{"@yearly", time.Hour, 300 * s, usual},
		{"*_*_*_*_*", 0, 20 * s, usual},
		{"*/7_*_*_*_*", 0, 80 * s, usual},
		{"0_2_*_*_* --schedule=3_2_*_*_5", 0, 60 * s, usual},
		{"@daily --grace=1m", 0, 300 * s, usual},
		{"@daily", 40 * s, 40 * s, usual},
		{"@daily", 6 * s, 6 * s, s},
		{"@daily --wait=1m", 0, 300 * s, usual},
		{"@daily --no-wait", 0, 300 * s, usual},
		{"@daily --retry-failed", 0, 300 * s, usual},
		{"@daily --retry-failed --wait=1h", 0, 300 * s, usual},
		{"@daily --retry-failed --wait=4m", 0, 60 * s, usual},
		{"@daily --retry-failed --wait=1s", 0, 15 * s, usual},
		{"@daily --ttl=1m", 40 * s, 60 * s, 10 * s},
	} {
		inWorld(t, c.flags, func(w *world) {
			w.maxTTL = c.quota
			w.run("--time-zone=UTC --schedule="+c.flags, exit.OK, "")
			if o := w.session; o.TTL != c.ttl || o.KeepaliveInterval != c.pace {
				w.Errorf("got %v, renewed every %v; want %v and %v", o.TTL, o.KeepaliveInterval, c.ttl, c.pace)
			}
		})
	}
}

func TestWarningIfOnlyTheHostsZoneFits(t *testing.T) {
	// It is 19:00 in New York.
	for hours, says := range map[string]string{"0-8": "--time-zone UTC", "19": "", "0,19": "", "9-17": ""} {
		inWorld(t, hours, func(w *world) {
			w.run("--time-zone=America/New_York --schedule=*_"+hours+"_*_*_*", exit.OK, says)
			w.took(ranOnce)
		})
	}
}

func TestWarningOfForgottenKeys(t *testing.T) {
	for flags, says := range map[string]string{"--once-for=k": "", "--once-for=k --remember=1h": "forgotten 7 keys"} {
		inWorld(t, flags, func(w *world) {
			w.forgotten = 7
			w.run(flags, exit.OK, says)
		})
	}
}
