package redisgate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/gate/internal/marks"
)

// A record is what the gate remembers at the server, in one of its versions. It
// is never changed.
type record struct {
	// version is a random word that each change of the record replaces. It is
	// empty if there is no record.
	version string
	fence.State
}

// The fields of the record, which is a hash. The field of a mark is named after
// its domain and slot, and has the token, when it was raised, and by whom.
const (
	versionField = "version"
	lockField    = "lock"
	activeField  = "active"
	markField    = "mark "
)

func markName(t fence.Token) string { return fmt.Sprintf("%s%s %d", markField, t.Domain, t.Slot) }

// open says what the fields of the record mean.
func (g *Gate) open(fields map[string]string) (*record, error) {
	r := &record{version: fields[versionField], State: fence.State{Guard: g.guard}}
	if len(fields) == 0 {
		return r, nil
	}
	damaged := func(format string, args ...any) (*record, error) {
		return nil, fmt.Errorf("%w: gate %s: key %q: "+format, append([]any{fence.ErrRecord, g.guard.Gate, g.key}, args...)...)
	}
	if r.version == "" {
		return damaged("it has no version")
	}
	if lock := fields[lockField]; lock != g.guard.Lock {
		return nil, fmt.Errorf("%w: gate %s: key %q is the record of lock %q, not of %q: give each lock a Key of its own", fence.ErrMalformed, g.guard.Gate, g.key, lock, g.guard.Lock)
	}
	if text := fields[activeField]; text != "" {
		var err error
		if r.Active, err = fence.ParseDomain(text); err != nil {
			return damaged("the active domain: %w", err)
		}
	}
	for name, text := range fields {
		if !strings.HasPrefix(name, markField) {
			continue
		}
		words := append(strings.SplitN(text, " ", 3), "", "")
		t, err := fence.ParseToken(words[0])
		if err != nil || markName(t) != name || t.Lock != g.guard.Lock {
			return damaged("%q has the mark %q", name, words[0])
		}
		at, err := time.Parse(time.RFC3339Nano, words[1])
		if err != nil {
			return damaged("mark %s has invalid timestamp %q", t, words[1])
		}
		r.Marks = append(r.Marks, fence.Mark{Token: t, RaisedAt: at, RaisedBy: words[2]})
	}
	if r.Active == (fence.Domain{}) && len(r.Marks) > 0 {
		return damaged("it has marks and no active domain")
	}
	slices.SortFunc(r.Marks, marks.Compare)
	return r, nil
}

// raisedAt returns when the mark for t's domain and slot became what it is; zero
// if there is none.
func (r *record) raisedAt(t fence.Token) time.Time {
	for _, m := range r.Marks {
		if m.Token.Domain == t.Domain && m.Token.Slot == t.Slot {
			return m.RaisedAt
		}
	}
	return time.Time{}
}

// raise returns the fields that make t a mark, and its domain the active one.
func (g *Gate) raise(t fence.Token) []string {
	return []string{activeField, t.Domain.String(), markName(t), strings.Join([]string{t.String(), time.Now().UTC().Format(time.RFC3339Nano), g.self}, " ")}
}
