package topcmd

import (
	"slices"
	"strings"
	"time"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/flags"
	"holdfast/cmd/internal/cli/output"
)

// A model is the state of the live view. It does no I/O and reads no clock.
type model struct {
	view   viewKind
	sort   [viewCount]sortOrder
	prefix string
	pages  []string // by name: the pages up to the present one; the first is ""

	typing bool // of a prefix
	typed  []rune
	note   string // what is wrong with it

	answer   response // the last one that brought something
	has      bool
	fault    string // why the last look brought nothing
	asked    time.Time
	cursor   int
	selected string     // the name of the row at the cursor
	offset   int        // the first row on the screen
	toEnd    bool       // the cursor goes to the end of the page that is coming
	ahead    []keypress // moves that wait for the page that is coming
	expanded bool       // the chosen row's details take the whole screen
	rows     int        // of the list that fit on the screen
	places   int        // of a queue, likewise

	line connStatus
	rate rateSample
}

type connStatus struct {
	server string
	lost   bool
	text   string    // what happened to it last
	since  time.Time // when
}

func newModel(f *options) *model {
	m := &model{prefix: f.prefix, pages: []string{""}, rows: 20, places: 20}
	m.sort[viewLocks] = sortNamed(f.sort)
	return m
}

// query is what the screen needs.
func (m *model) query() query {
	q := query{view: m.view, sort: m.sort[m.view], prefix: m.prefix, page: m.pages[len(m.pages)-1], rows: m.rows}
	if m.view == viewLocks && m.places > 0 {
		q.detail, q.places = m.selected, m.places
	}
	return q
}

// current reports whether the last response answers the current query.
func (m *model) current() bool { return m.has && m.answer.query.sameList(m.query()) }

// take stores a response and keeps the selection.
func (m *model) take(a response) {
	if a.err != nil {
		m.fault = exit.Message(a.err)
		return
	}
	m.fault = ""
	if !a.query.sameList(m.query()) {
		return
	}
	m.answer, m.has = a, true
	if len(m.keys()) == 0 && len(m.pages) > 1 {
		m.turnPage(m.pages[:1], false) // the page has become empty
		return
	}
	if i := slices.Index(m.keys(), m.selected); i >= 0 && !m.toEnd {
		m.cursor = i
	}
	if m.toEnd {
		m.cursor, m.toEnd = len(m.keys())-1, false
	}
	m.clampCursor()
	ahead := m.ahead
	m.ahead = nil
	for _, k := range ahead {
		m.move(k)
	}
}

// keys are the names of the list's rows.
func (m *model) keys() (out []string) {
	if !m.current() {
		return nil
	}
	switch m.view {
	case viewLocks:
		for _, l := range m.answer.locks {
			out = append(out, l.Name)
		}
	case viewSessions:
		for _, s := range m.answer.sessions {
			out = append(out, output.Number(s.ID))
		}
	case viewMembers:
		for _, x := range m.answer.cluster.Members {
			out = append(out, output.MemberID(x.ID))
		}
	}
	return out
}

// clampCursor keeps the cursor on a row, and that row on the screen.
func (m *model) clampCursor() {
	keys := m.keys()
	m.cursor = max(0, min(m.cursor, len(keys)-1))
	if m.current() {
		m.selected = ""
	}
	if len(keys) > 0 {
		m.selected = keys[m.cursor]
	}
	m.offset = max(0, min(m.offset, m.cursor, len(keys)-m.rows))
	if m.cursor >= m.offset+m.rows {
		m.offset = m.cursor - m.rows + 1
	}
}

func (m *model) turnPage(pages []string, toEnd bool) {
	m.pages, m.toEnd, m.cursor, m.offset, m.selected = pages, toEnd, 0, 0, ""
}

// fresh returns to the start of the list.
func (m *model) fresh() {
	m.turnPage([]string{""}, false)
	m.expanded, m.ahead = false, nil
}

func (m *model) key(k keypress) (quit bool) {
	if k.name == "quit" {
		return true
	}
	if m.typing {
		m.edit(k)
		return false
	}
	switch {
	case k.r == 'q' || k.r == 'Q':
		return true
	case k.r >= '1' && k.r < '1'+rune(viewCount):
		m.show(viewKind(k.r - '1'))
	case k.name == "tab":
		m.show((m.view + 1) % viewCount)
	case k.name == "backtab":
		m.show((m.view + viewCount - 1) % viewCount)
	case k.r == 's' && m.view != viewMembers:
		m.sort[m.view] = (m.sort[m.view] + 1) % sortCount
		m.fresh()
	case k.r == '/':
		m.typing, m.typed, m.note = true, []rune(m.prefix), ""
	case k.name == "enter":
		m.expanded = !m.expanded && m.view != viewMembers
	case k.name == "escape" && m.expanded:
		m.expanded = false
	case k.name == "escape" && m.prefix != "":
		m.prefix = ""
		m.fresh()
	default:
		m.move(k)
	}
	return false
}

func (m *model) show(v viewKind) {
	if v != m.view {
		m.view = v
		m.fresh()
	}
}

// maxAhead is how many moves wait for a page.
const maxAhead = 16

// move moves the cursor, to another page if need be.
func (m *model) move(k keypress) {
	if !m.current() {
		if len(m.ahead) < maxAhead {
			m.ahead = append(m.ahead, k)
		}
		return
	}
	to := m.cursor
	switch {
	case k.name == "down" || k.r == 'j':
		to++
	case k.name == "up" || k.r == 'k':
		to--
	case k.name == "pagedown" || k.r == ' ':
		to += m.rows
	case k.name == "pageup" || k.r == 'b':
		to -= m.rows
	case k.name == "home" || k.r == 'g':
		if len(m.pages) > 1 {
			m.turnPage(m.pages[:1], false)
		}
		to = 0
	case k.name == "end" || k.r == 'G':
		to = max(0, len(m.keys())-1)
	default:
		return
	}
	switch {
	case to >= len(m.keys()) && m.answer.next != "":
		m.turnPage(append(slices.Clip(m.pages), m.answer.next), false)
	case to < 0 && m.cursor == 0 && len(m.pages) > 1:
		m.turnPage(m.pages[:len(m.pages)-1], k.name == "up" || k.r == 'k')
	default:
		m.cursor = to
	}
	m.clampCursor()
}

// edit takes a key while a prefix is typed.
func (m *model) edit(k keypress) {
	m.note = ""
	switch k.name {
	case "escape":
		m.typing = false
	case "erase":
		if n := len(m.typed); n > 0 {
			m.typed = m.typed[:n-1]
		}
	case "kill":
		m.typed = nil
	case "enter":
		prefix := string(m.typed)
		if prefix != "" {
			if err := flags.CheckLockName(prefix); err != nil {
				m.note = strings.TrimPrefix(err.Error(), "lock name ")
				return
			}
		}
		m.typing = false
		if prefix != m.prefix {
			m.prefix = prefix
			m.fresh()
		}
	case "":
		if len(string(m.typed)) < 512 {
			m.typed = append(m.typed, k.r)
		}
	}
}
