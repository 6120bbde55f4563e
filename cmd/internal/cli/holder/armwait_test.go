package holder

import (
	"errors"
	"testing"
	"time"

	"holdfast/cmd/internal/cli/gateopen"
	"holdfast/internal/base/arming"
	"holdfast/internal/client/waiting"
	"holdfast/internal/testkit/waitcases"
)

func TestSharedTableOfPauses(t *testing.T) {
	for _, c := range waitcases.Pauses(t, "../../../..") {
		if c.Obstacle == "pool-full" && c.Wait == nil {
			continue // the command shares its connections with nobody, and has no default wait for them
		}
		t.Run(c.Name, func(t *testing.T) {
			j, began := &Job{Host: ThisHost()}, time.Now()
			if c.Wait != nil {
				j.Wait = waiting.Wait{Limit: waiting.Given, Until: began.Add(c.Wait.Duration())}
				if c.Wait.Duration() == 0 {
					j.Wait.Limit = waiting.Once
				}
			}
			series := &gateWait{retry: j.ArmRule()}
			series.retry.Candidate = c.Election
			var action arming.Action
			var pause time.Duration
			for _, attempt := range c.Attempts(began) {
				action, pause = j.nextStep(series, attempt, &gateopen.Outage{Err: errors.New("away")}, 0)
			}
			c.Check(t, action, pause)
		})
	}
}

// A long outage slows the attempts down, which must not use up the end of the wait.
func TestLongOutageLeavesHalfOfTheWait(t *testing.T) {
	began := time.Now()
	j := &Job{Host: ThisHost(), Wait: waiting.Wait{Limit: waiting.Given, Until: began.Add(10 * time.Minute)}}
	j.GateOutage.since = began
	now := j.Wait.Until.Add(-2 * time.Second)
	attempt := arming.Attempt{Obstacle: arming.StoreDown, Began: now, Ended: now}
	action, pause := j.nextStep(&gateWait{retry: j.ArmRule()}, attempt, &gateopen.Outage{Err: errors.New("away")}, 0)
	if action != arming.GiveBack || pause != time.Second {
		t.Errorf("got the action %v and a pause of %v, want another attempt after 1s", action, pause)
	}
}
