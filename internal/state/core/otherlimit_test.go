package core

import (
	"bytes"
	"os"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestModelOfLimits is TestModel for one lock whose callers disagree on its limit.
func TestModelOfLimits(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		w := &world{s: testState(), m: newModel(7)}
		w.step(r, SetVersion{Version: LimitsVersion})
		for id := range SessionID(4) {
			w.step(r, Open{ID: id + 1, SecretHash: [32]byte{1, byte(id + 1)}, TTL: 10 * time.Second})
		}
		for range 60 {
			c := w.limitCommand(r)
			cost := MaxWaiters
			switch c := c.(type) {
			case Release:
				cost = w.s.GrantEndCost(c.Grant, true)
			case Reopen:
				cost = w.s.ReopenCost(c.Lock)
			}
			if settled := len(w.step(r, c).Notices); settled > cost {
				r.Fatalf("%#v settles %d waits, and was said to cost %d", c, settled, cost)
			}
			if rapid.IntRange(0, 9).Draw(r, "reload") == 0 {
				w.s = reload(r, w.s)
			}
		}
	})
}

func (w *world) limitCommand(t *rapid.T) Command {
	id := drawSession.Draw(t, "session")
	verbs := []string{"acquire", "acquire", "acquire", "acquire", "release", "release", "cancel", "revoke", "reopen"}
	switch rapid.SampledFrom(verbs).Draw(t, "verb") {
	case "release":
		number, _, holder := w.grantOf(t)
		return Release{Session: holder, Grant: number}
	case "cancel":
		return Cancel{Session: id, Request: w.request(t, id)}
	case "revoke":
		number, lock, _ := w.grantOf(t)
		return Revoke{Lock: lock, Grant: number, Now: true, Cause: ByOperator}
	case "reopen":
		v, _ := w.s.Lock("b", 0)
		return Reopen{Lock: "b", Closing: v.Closing}
	}
	return Acquire{
		Session:     id,
		Request:     w.request(t, id),
		Lock:        "b",
		Limit:       rapid.SampledFrom([]uint32{2, 3, 2, 3, 4, 1}).Draw(t, "limit"),
		AwaitsLimit: rapid.IntRange(0, 4).Draw(t, "awaits") < 4,
		Try:         rapid.IntRange(0, 9).Draw(t, "try") == 9,
		LockDelay:   drawSpan.Draw(t, "delay"),
	}
}

func TestAwaitsLimitHasItsOwnVersion(t *testing.T) {
	cmd := Acquire{Session: 1, Request: Request{N: 1}, Lock: "pool", Limit: 3, AwaitsLimit: true}
	if got := VersionOf(cmd); got != LimitsVersion {
		t.Errorf("the command needs version %d", got)
	}
	data, err := EncodeEntry(Header{}, []Command{cmd})
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeEntry(1, 1, stored(t, "testdata/entry_v1_limits.bin", data))
	if err != nil || !reflect.DeepEqual(got.Commands, []Command{cmd}) {
		t.Errorf("the stored entry has %+v, %v", got, err)
	}
}

// stored returns a file, which must be equal to want.
func stored(t *testing.T, path string, want []byte) []byte {
	t.Helper()
	if *rewriteGolden {
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(data, want) {
		t.Errorf("the same commands no longer give %s", path)
	}
	return data
}

// A waiter of version 12 is stored without a limit, and must keep that of its lock.
func TestStoredStateOfVersion13(t *testing.T) {
	s := testState()
	do(t, s, "version 12", "open 1")
	do(t, s, "acquire 1 0/1 pool limit=2", "acquire 1 1/1 pool limit=2", "acquire 1 2/1 pool limit=2")
	s, err := Decode(bytes.NewReader(encoded(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	do(t, s, "version 13", "acquire 1 3/1 pool limit=5 awaits-limit")
	s, err = Decode(bytes.NewReader(stored(t, "testdata/state_v13.bin", encoded(t, s))))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []struct{ limit, holders int }{{2, 2}, {2, 1}, {5, 1}} {
		mustApply(t, s, 0, Release{Session: 1, Grant: uint64(i + 1)})
		if v, _ := s.Lock("pool", 0); int(v.Limit) != want.limit || v.HolderCount != want.holders {
			t.Errorf("after release %d: limit %d with %d holders, want %+v", i+1, v.Limit, v.HolderCount, want)
		}
	}
}
