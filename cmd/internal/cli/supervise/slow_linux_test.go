//go:build !portable

package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/internal/harness/proc"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// lateGuardian starts a real guardian whose orders are already waiting. It reports whether
// the guardian sent SIGTERM, and whether the command ran.
func lateGuardian(t *testing.T, orders ...order) (termed, ran bool) {
	pair, err := socketPair()
	check(t, err)
	ours, theirs := os.NewFile(uintptr(pair[0]), "ours"), os.NewFile(uintptr(pair[1]), "theirs")
	defer ours.Close()
	for _, o := range orders {
		check(t, json.NewEncoder(ours).Encode(o))
	}
	r, w, err := os.Pipe()
	check(t, err)
	mark := filepath.Join(t.TempDir(), "ran")
	cmd := exec.Command(os.Args[0], GuardCommand, "3,4,5", "1h", "/bin/sh", "sh", "-c", `: >"$0"`, mark)
	cmd.ExtraFiles = []*os.File{theirs, r, w}
	p, err := proc.Start(cmd)
	check(t, errors.Join(err, theirs.Close(), r.Close(), w.Close()))
	defer p.Kill()
	var last report
	for reports := json.NewDecoder(ours); last.Event != reportEnded; {
		check(t, reports.Decode(&last))
		termed = termed || last.Event == reportTermed
	}
	_, err = os.Stat(mark)
	return termed, err == nil
}

// The guardian enforced each order before it read the next. After a slow start it killed
// the stub for the first deadline, and the wrapper's F_SETOWN then found no process.
func TestSlowGuardianActsOnTheNewestDeadline(t *testing.T) {
	later := bootNow() + time.Hour
	passed, renewed := order{Op: orderExtend, TermAt: 1, KillAt: 2}, order{Op: orderExtend, TermAt: later, KillAt: later}
	start := order{Op: orderExec}
	for name, c := range map[string]struct {
		orders  []order
		healthy bool
	}{
		"renewed":                 {[]order{passed, renewed, start}, true},
		"renewed after the start": {[]order{passed, start, passed, renewed}, true},
		"not renewed":             {[]order{passed, start}, false},
		"lost":                    {[]order{renewed, start, {Op: orderEnd, KillAt: later}}, false},
	} {
		if termed, ran := lateGuardian(t, c.orders...); termed == c.healthy || ran != c.healthy {
			t.Errorf("%s: SIGTERM sent: %t, command ran: %t", name, termed, ran)
		}
	}
}

// The wrapper's timer could win against the notice of a renewal.
func TestSlowWrapperActsOnTheNewestDeadline(t *testing.T) {
	w, _ := newSupervisors(t, time.Hour, 10*time.Hour)
	w.launched, w.guardPID = true, os.Getpid()
	w.setDeadline(bootNow() + time.Minute)
	if next := w.advance(); w.result.Lost != nil || next < bootNow()+time.Hour {
		t.Errorf("the next signal is due in %v; lost: %v", next-bootNow(), w.result.Lost)
	}
}

// A lateLease has a minute left, until its third reading calls then.
type lateLease struct {
	ctx      context.Context
	readings atomic.Int32
	then     func() time.Duration
}

func (l *lateLease) Context() context.Context { return l.ctx }

func (l *lateLease) Deadline() time.Duration {
	if l.readings.Add(1) < 3 {
		return time.Minute
	}
	return l.then()
}

// A late renewal ended a command that had not even started.
func TestStartWaitsForALateRenewal(t *testing.T) {
	for _, renewed := range []bool{true, false} {
		t.Run("renewed="+strconv.FormatBool(renewed), func(t *testing.T) {
			ctx, lose := context.WithCancel(t.Context())
			defer lose()
			lease := &lateLease{ctx: ctx, then: func() time.Duration {
				if renewed {
					return 10 * time.Hour
				}
				lose()
				return 0
			}}
			mark := filepath.Join(t.TempDir(), "ran")
			end := Run(Command{
				Path: "/bin/sh", Args: []string{"sh", "-c", `: >"$0"`, mark}, Grace: time.Second, Headroom: time.Hour,
				Service: true, Lease: lease, Logf: t.Logf, Explain: error.Error,
			})
			ran := unix.Access(mark, unix.F_OK) == nil
			if ran != renewed || (end.Err == nil) != renewed || (end.Lost == nil) != renewed {
				t.Errorf("command ran: %t, result: %+v", ran, end)
			}
		})
	}
}
