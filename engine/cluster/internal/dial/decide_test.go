package dial

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	var table struct {
		Cases []struct {
			Name                         string
			TTL, Debt, Delay             int
			Attempts, Rivals             []int
			Kept, Refused, OnKept, Reuse bool
		}
	}
	text, err := os.ReadFile("../../../../clients/conformance/testdata/reconnect.json")
	if err == nil {
		err = json.Unmarshal(text, &table)
	}
	if err != nil || len(table.Cases) == 0 {
		t.Fatalf("read %d cases: %v", len(table.Cases), err)
	}
	millis := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	ages := func(all []int) (d []time.Duration) {
		for _, n := range all {
			d = append(d, millis(n))
		}
		return d
	}
	for _, c := range table.Cases {
		reuse, delay := decide(addressState{
			ttl: millis(c.TTL), debt: millis(c.Debt), kept: c.Kept, refused: c.Refused,
			attempts: ages(c.Attempts), onKept: c.OnKept, rivals: ages(c.Rivals),
		})
		if reuse != c.Reuse || delay != millis(c.Delay) {
			t.Errorf("%s: got reuse %t after %v, want %t after %v", c.Name, reuse, delay, c.Reuse, millis(c.Delay))
		}
	}
}

// Only the Go client can be without a TTL.
func TestDecideWithoutALease(t *testing.T) {
	for want, state := range map[time.Duration]addressState{
		time.Second:     {debt: 4 * time.Second},
		2 * time.Second: {attempts: []time.Duration{0}, onKept: true},
	} {
		if _, delay := decide(state); delay != want {
			t.Errorf("%+v: got %v, want %v", state, delay, want)
		}
	}
}
