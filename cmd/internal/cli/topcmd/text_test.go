package topcmd

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/quick"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/gdamore/tcell/v3"

	"holdfast/cmd/internal/cli/output"
	"holdfast/engine/cluster"
	"holdfast/internal/testkit/testutil"
)

func TestShownAndFit(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"plain":                           "plain",
		"\x1b[31mred":                     `\u001b[31mred`,
		"a\u202eb":                        `a\u202eb`,
		"a\u0300b":                        "a\u0300b",
		"\u0300a":                         `\u0300a`,
		"a" + strings.Repeat("\u0300", 5): "a" + strings.Repeat("\u0300", 3) + `\u0300\u0300`,
		"a\ufe0f":                         `a\ufe0f`,
		"\u3164":                          `\u3164`,
		"世":                               "世",
		"👩\u200d🚀":                        "👩\\u200d🚀",
	} {
		if got := sanitize(in); got != want {
			t.Errorf("shown(%q) = %q, want %q", in, got, want)
		}
	}
	for _, s := range []string{"", "a", "世界", "a世", "👩🚀x", "e\u0301e\u0301", strings.Repeat("x", 50), strings.Repeat("界", 50)} {
		for w := range 12 {
			for _, right := range []bool{true, false} {
				if got := fit(s, w, right); Width(got) != w || !utf8.ValidString(got) {
					t.Errorf("fit(%q, %d) = %q, %d cells", s, w, got, Width(got))
				}
			}
		}
	}
}

// Whatever a name holds, it is shown without control characters, in as many
// cells as there are.
func TestShownAnything(t *testing.T) {
	t.Parallel()
	whole := func(bytes []byte, text string, width uint16) bool {
		w := int(width % 300)
		got := fit(sanitize(string(bytes)+text), w, false)
		return Width(got) == w && !strings.ContainsFunc(got, output.IsControl)
	}
	if err := quick.Check(whole, nil); err != nil {
		t.Error(err)
	}
}

// A keyboard is a terminal that sends some input, and shows nothing.
type keyboard struct {
	*io.PipeReader
	io.Writer
}

func (keyboard) Start() error             { return nil }
func (keyboard) Stop() error              { return nil }
func (k keyboard) Drain() error           { return k.Close() }
func (keyboard) NotifyResize(chan<- bool) {}
func (keyboard) WindowSize() (tcell.WindowSize, error) {
	return tcell.WindowSize{Width: 80, Height: 24}, nil
}

// typed returns the keys that top receives for a terminal's input.
func typed(t *testing.T, input string) (keys []keypress) {
	synctest.Test(t, func(t *testing.T) {
		sent, sender := io.Pipe()
		screen := testutil.Must(newScreen(keyboard{sent, io.Discard}))(t)
		testutil.Check(t, screen.Init())
		defer screen.Fini()
		go func() { _, _ = io.WriteString(sender, input) }()
		for {
			select {
			case event := <-screen.EventQ():
				if key, ok := event.(*tcell.EventKey); ok {
					keys = append(keys, keysOf(key)...)
				}
			case <-time.After(time.Minute):
				return
			}
		}
	})
	return keys
}

func TestParseKeys(t *testing.T) {
	t.Parallel()
	for input, want := range map[string]string{
		"qé世": "q é 世",
		"\x1b[A\x1b[B\x1bOH\x1b[4~\x1b[5~\x1b[6~\x1b[Z": "up down home end pageup pagedown backtab",
		"\x1b1":                      "escape 1",
		"\x1b[200~x\x1b[15~":         "x",
		"\r\n\t\x7f\x15\x0c\x00\x01": "enter enter tab erase kill redraw",
		"\x03\x04\x1c\x1a":           "quit quit quit suspend",
		"\x1b[99;5u\x1b[122;5u":      "quit suspend", // extended keyboard protocol
	} {
		var got []string
		for _, k := range typed(t, input) {
			got = append(got, cmp.Or(k.name, string(k.r)))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q is %q, want %q", input, got, want)
		}
	}
}

// No input is delivered as a typed control character.
func TestParseAnyKeys(t *testing.T) {
	t.Parallel()
	clean := func(input []byte) bool {
		return !slices.ContainsFunc(typed(t, strings.ToValidUTF8(string(input), "")), func(k keypress) bool { return k.name == "" && k.r < ' ' })
	}
	if err := quick.Check(clean, nil); err != nil {
		t.Error(err)
	}
}

func TestColumnWidths(t *testing.T) {
	t.Parallel()
	for _, cols := range [][]column{lockColumns, sessionColumns, memberColumns} {
		for w := 1; w < 300; w++ {
			widths := columnWidths(cols, w)
			sum, n := -1, 0
			for _, x := range widths {
				if x > 0 {
					sum += x + 1
					n++
				}
			}
			if n > 1 && sum > w || w >= 100 && slices.Contains(widths, 0) {
				t.Errorf("%d columns of %d cells in %d: %v", n, sum, w, widths)
			}
			if w >= 100 && sum != w {
				t.Errorf("%d cells of %d are used", sum, w)
			}
		}
	}
}

func TestRates(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	r := newRateCounter(at)
	grant := func(lock string) cluster.Event { return cluster.Event{Kind: "granted", Lock: lock} }
	for i := range 20 {
		r.add(at.Add(time.Duration(i)*time.Second), []cluster.Event{grant("a"), grant("a"), grant("b"), {Kind: "queued", Lock: "a"}, {Kind: "released", Lock: "b", Cause: "expired"}})
	}
	near := func(got, want float64) bool { return got > want*0.95 && got < want*1.1 }
	got := r.rate(at.Add(19*time.Second + 999*time.Millisecond))
	if !near(got.granted, 3) || !near(got.queued, 1) || !near(got.ended, 1) || !near(got.lapsed, 1) || !near(got.byLock["a"], 2) {
		t.Errorf("%+v", got)
	}
	if got := r.rate(at.Add(time.Minute)); got.granted != 0 || len(got.byLock) != 0 {
		t.Errorf("after a quiet minute %+v", got)
	}
	if r.reset(at); r.rate(at.Add(time.Second)).granted != 0 {
		t.Error("reset keeps what was counted")
	}
}

// TestMemberRow: each state of a member has a word, also where the server that
// was asked knows nothing of the others.
func TestMemberRow(t *testing.T) {
	t.Parallel()
	seen := &cluster.ClusterStatus{NodeID: 1, Ready: true}
	for _, c := range []struct {
		m    cluster.Member
		want string
	}{
		{cluster.Member{ID: 1}, "ready"},
		{cluster.Member{ID: 2, Known: true, Reached: true}, "reached"},
		{cluster.Member{ID: 2, Known: true}, "NOT REACHED by the leader"},
		{cluster.Member{ID: 2, Known: true, Reached: true, ReceivesSnapshot: true}, "receiving a snapshot"},
		{cluster.Member{ID: 2}, "unknown: no leader"},
	} {
		if got := memberRow(seen, &c.m)[2]; got != c.want {
			t.Errorf("%+v is %q, want %q", c.m, got, c.want)
		}
	}
}
