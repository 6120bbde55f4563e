package dial

import (
	"errors"
	"testing"
	"time"

	"holdfast/internal/testkit/virtual"
)

func TestPatientClientBeginsAtARandomMemberAfterLosingAllConnections(t *testing.T) {
	for name, c := range map[string]struct {
		patience Patience
		spreads  bool
	}{"patient": {patient, true}, "prompt": {prompt, false}, "expiring": {expiring, false}} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newTLSFixture(t, c.patience)
			chosen := map[string]int{}
			for range 25 {
				conn := f.connect()
				chosen[conn.Addr]++
				f.lose(conn)
			}
			if spreads := len(chosen) > 1; spreads != c.spreads {
				t.Errorf("the searches chose %v", chosen)
			}
		})
	}
}

func TestSlowFollowerIsSkippedForAKeptConnectionToTheLeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, prompt)
		f.keep(f.follower)
		f.keep(f.leader)
		f.wantChoice(f.follower)

		f.follower.answerAfter(200 * time.Millisecond)
		f.wantChoice(f.leader)
		if calls := f.leader.calls.Load(); calls != 1 {
			t.Errorf("the leader was asked for its status %d times, want only when it was dialed", calls)
		}
	})
}

func TestLeaderGetsMoreTimeAfterASlowRedirect(t *testing.T) {
	for latency, awaited := range map[time.Duration]bool{0: false, 400 * time.Millisecond: true} {
		virtual.Run(t, latency.String(), func(t *testing.T) {
			f := newFixture(t, prompt)
			f.follower.answerAfter(latency)
			f.leader.answerAfter(1500 * time.Millisecond)
			f.refuse(f.wantChoice(f.follower), f.leader.addr, latency)
			if got := f.connect().leads(); got != awaited {
				t.Errorf("the client awaited the leader: %v, want %v", got, awaited)
			}
		})
	}
}

func TestFirstServerGetsALongerTurn(t *testing.T) {
	for name, c := range map[string]struct {
		patience Patience
		kept     bool
		turn     time.Duration
	}{
		"patient":        {patient, false, time.Second},
		"patient, kept":  {patient, true, time.Second},
		"expiring":       {expiring, false, 500 * time.Millisecond},
		"expiring, kept": {expiring, true, time.Second},
		"prompt":         {prompt, false, 500 * time.Millisecond},
		"prompt, kept":   {prompt, true, 500 * time.Millisecond},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t, c.patience)
			if c.kept {
				f.keep(f.follower)
			}
			f.follower.answerAfter(time.Hour)
			began := time.Now()
			f.wantChoice(f.other)
			if took := time.Since(began); !near(took, c.turn) {
				t.Errorf("the second server was reached after %v, want %v", took, c.turn)
			}
		})
	}
}

func TestKeptConnectionComesFirstUntilTwoRefusals(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, prompt)
		f.keep(f.other)
		for range 2 {
			f.refuse(f.wantChoice(f.other), "", 0)
		}
		f.wantChoice(f.leader)
	})
}

func TestSlowRefusalsDoNotResetTheBackoff(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, prompt)
		f.follower.answerAfter(400 * time.Millisecond)
		conn := f.wantChoice(f.follower)
		refusal := Report{Err: errors.New("overloaded"), Age: steadyAfter + 200*time.Millisecond, Refused: true}
		var pause time.Duration
		for range 5 {
			began := time.Now()
			f.Disconnected(t.Context(), conn, refusal)
			pause = time.Since(began)
		}
		if pause < 100*time.Millisecond {
			t.Errorf("the client paused only %v after the fifth refusal", pause)
		}
	})
}

func TestRefusedConnectionsAreRepeatedSoonerNearTheEndOfALease(t *testing.T) {
	for name, c := range map[string]struct {
		patience Patience
		sooner   bool
	}{"expiring": {expiring, true}, "prompt": {prompt, false}, "patient": {patient, false}} {
		virtual.Run(t, name, func(t *testing.T) {
			f := newFixture(t, c.patience)
			f.down.Store(true)
			time.AfterFunc(5*time.Second, func() { f.down.Store(false) })
			f.connect()
			var longest time.Duration
			dials := f.dialTimes()
			for i := 1; i < len(dials); i++ {
				longest = max(longest, dials[i].Sub(dials[i-1]))
			}
			if sooner := longest <= testTTL/100; sooner != c.sooner {
				t.Errorf("the longest pause was %v", longest)
			}
		})
	}
}

func TestElectionIsAwaitedOnceEveryMemberHasRefused(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := newFixture(t, prompt)
		for range f.members() {
			if pause := f.refuse(f.connect(), "", 0); pause > electionPause {
				t.Errorf("the client paused %v, although another member may know the leader", pause)
			}
		}
		if pause := f.refuse(f.connect(), "", 0); !near(pause, electionTime) {
			t.Errorf("the client paused %v, want until the member knows a leader after %v", pause, electionTime)
		}
	})
}
