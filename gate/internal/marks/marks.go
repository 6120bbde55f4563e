// Package marks has the order of a gate's marks, and the text in which files and objects store them.
package marks

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/fence"
)

// Compare orders marks by domain and slot.
func Compare(a, b fence.Mark) int {
	return cmp.Or(slices.Compare(a.Token.Domain[:], b.Token.Domain[:]), cmp.Compare(a.Token.Slot, b.Token.Slot))
}

// A Record is what a gate keeps for its lock.
type Record struct {
	Lock   string
	Active fence.Domain // zero: none yet
	Marks  []fence.Mark // ordered by domain and slot
}

// Mark returns the mark of a slot, or the zero token.
func (r Record) Mark(d fence.Domain, slot uint32) fence.Token {
	return fence.State{Marks: r.Marks}.Mark(d, slot)
}

// With returns a copy in which t is the mark of its slot, and its domain the active one.
func (r Record) With(t fence.Token, by string) Record {
	raised := fence.Mark{Token: t, RaisedAt: time.Now().UTC().Round(0), RaisedBy: by}
	others := slices.DeleteFunc(slices.Clone(r.Marks), func(m fence.Mark) bool { return Compare(m, raised) == 0 })
	r.Active, r.Marks = t.Domain, append(others, raised)
	slices.SortFunc(r.Marks, Compare)
	return r
}

// Lines returns the record with a line for each field. This is a stored format.
func (r Record) Lines() []byte {
	text := fmt.Appendf(nil, "lock %q\n", r.Lock)
	if r.Active != (fence.Domain{}) {
		text = fmt.Appendf(text, "active %s\n", r.Active)
	}
	for _, m := range r.Marks {
		text = fmt.Appendf(text, "mark %s\n", m)
	}
	return text
}

// ParseLine adds one of the [Record.Lines] to r.
func (r *Record) ParseLine(line string) (err error) {
	switch name, value, _ := strings.Cut(line, " "); name {
	case "lock":
		r.Lock, err = strconv.Unquote(value)
	case "active":
		r.Active, err = fence.ParseDomain(value)
	case "mark":
		var m fence.Mark
		m, err = fence.ParseMark(value)
		r.Marks = append(r.Marks, m)
	default:
		err = errors.New("unknown line")
	}
	if err != nil {
		return fmt.Errorf("%.80q: %w", line, err)
	}
	return nil
}
