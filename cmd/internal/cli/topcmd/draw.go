package topcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/gdamore/tcell/v3"
	"github.com/gdamore/tcell/v3/color"
	"github.com/rivo/uniseg"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

var (
	stylePlain    = tcell.StyleDefault
	styleHeader   = stylePlain.Bold(true)
	styleSelected = stylePlain.Reverse(true)
	styleError    = styleHeader.Foreground(color.Maroon)
	styleOK       = stylePlain.Foreground(color.Green)
	styleDim      = stylePlain.Dim(true)
)

// A frame draws rows from the top of the screen down.
type frame struct {
	screen tcell.Screen
	w, y   int
	color  bool
}

// line draws the next row, with one space between its parts.
func (f *frame) line(style tcell.Style, parts ...string) {
	if !f.color {
		style = style.Foreground(color.Default)
	}
	// Each cell is set once per frame, or tcell would repaint it every time.
	x := 0
	for _, p := range parts {
		if p != "" && x < f.w {
			p = fit(p, min(Width(p)+1, f.w-x), false)
			joined := max(0, Width(p)-uniseg.StringWidth(p)) // runes that share a cell
			f.screen.PutStrStyled(x, f.y, p+strings.Repeat(" ", joined), style)
			x += Width(p)
		}
	}
	f.screen.PutStrStyled(x, f.y, strings.Repeat(" ", f.w-x), style)
	f.y++
}

// fill draws empty rows up to row.
func (f *frame) fill(row int) {
	for f.y < row {
		f.line(stylePlain)
	}
}

// layout divides the screen.
type layout struct{ head, list, pane int }

// layout divides h rows among the header, the list and the details.
func (m *model) layout(h int) layout {
	l := layout{head: 3}
	if h < 12 {
		l.head = 1
	}
	room := max(0, h-l.head-3) // tabs, titles, keys
	switch {
	case m.view == viewMembers:
	case m.expanded:
		l.pane = room + 1
	case h >= 18:
		l.pane = h / 4
	}
	l.list = max(0, room-l.pane)
	m.rows, m.places = max(1, l.list), max(0, l.pane-2)
	if m.expanded {
		m.rows = max(1, room)
	}
	m.clampCursor()
	return l
}

func (m *model) draw(screen tcell.Screen, now time.Time, color bool) {
	w, h := screen.Size()
	f := &frame{screen: screen, w: w, color: color}
	l := m.layout(h)
	m.drawHead(f, l, now)
	m.drawTabs(f)
	if l.pane <= h-l.head-3 {
		m.drawList(f, l)
	}
	if l.pane > 0 {
		f.fill(h - 1 - l.pane)
		m.drawPane(f, h-1)
	}
	f.fill(h - 1)
	m.drawFoot(f)
}

func (m *model) drawHead(f *frame, l layout, now time.Time) {
	state, style := m.state(now)
	s := m.answer.status
	if l.head == 1 || s == nil {
		f.line(style, state)
		if l.head > 1 {
			f.fill(l.head)
		}
		return
	}
	f.line(styleHeader, "holdfast "+m.line.server, output.Printable(s.Role), fmt.Sprintf("term %d  applied %d  revision %d", s.Term, s.AppliedIndex, s.Revision), "version "+sanitize(s.Version))
	rates := fmt.Sprintf("grants %s/s  ends %s/s  expired %s/s  queued %s/s", rateText(m.rate.granted), rateText(m.rate.ended), rateText(m.rate.lapsed), rateText(m.rate.queued))
	if m.rate.skipped {
		rates += " (incomplete: too many events)"
	}
	f.line(stylePlain, fmt.Sprintf("cluster: %d sessions  %d locks ", s.Sessions, s.Locks), rates)
	f.line(style, state)
}

// messageDuration is how long the reconnection message stays on the screen.
const messageDuration = 10 * time.Second

// state returns the status line, which shows the most severe condition.
func (m *model) state(now time.Time) (string, tcell.Style) {
	s := m.answer.status
	old := ""
	if m.has {
		old = ", data is " + shortDuration(now.Sub(m.answer.at).Truncate(time.Second)) + " old"
	}
	switch {
	case m.line.lost:
		return fmt.Sprintf("CONNECTION LOST %s ago%s: %s", shortDuration(now.Sub(m.line.since).Truncate(time.Second)), old, sanitize(m.line.text)), styleError
	case m.fault != "":
		return "NO ANSWER" + old + ": " + sanitize(strings.ReplaceAll(m.fault, "\n", "; ")), styleError
	case s == nil:
		return "connecting to " + m.line.server + " …", styleDim
	case now.Sub(m.answer.at) > queryTimeout+time.Second && now.Sub(m.asked) < queryTimeout+time.Second && m.asked.After(m.answer.at):
		return "waiting for an answer" + old, styleError
	case !s.Ready:
		return "NOT READY: " + sanitize(s.NotReady), styleError
	case m.answer.stale && s.Role != "leader":
		return fmt.Sprintf("STALE: this node's state as of %s ago", output.Duration(m.answer.age)), styleError
	case m.line.text != "" && now.Sub(m.line.since) < messageDuration:
		return sanitize(m.line.text), styleHeader
	}
	return "connected, " + m.answer.at.Format("15:04:05"), styleOK
}

func rateText(r float64) string {
	if r >= 100 {
		return fmt.Sprintf("%.0f", r)
	}
	return fmt.Sprintf("%.1f", r)
}

func (m *model) drawTabs(f *frame) {
	parts := make([]string, 0, 6)
	for v, name := range [...]string{"locks", "sessions", "members"} {
		text := fmt.Sprintf(" %d %s ", v+1, name)
		if viewKind(v) == m.view {
			text = fmt.Sprintf("[%d %s]", v+1, name)
		}
		parts = append(parts, text)
	}
	if m.view != viewMembers {
		order := m.sort[m.view].String()
		if m.view == viewSessions {
			order = [...]string{"ID", "waits", "age"}[m.sort[m.view]]
		}
		parts = append(parts, "by "+order)
	}
	if m.prefix != "" && m.view != viewMembers {
		parts = append(parts, "prefix "+lockText(m.prefix))
	}
	f.line(styleHeader, append(parts, m.place())...)
}

// place says which part of the list is on the screen.
func (m *model) place() string {
	keys := m.keys()
	a := &m.answer
	switch {
	case !m.current():
		return "…"
	case len(keys) == 0:
		return "none"
	case m.view == viewMembers:
		return ""
	case a.partly:
		return fmt.Sprintf("row %d; first %d only: filter with /", m.cursor+1, a.scanned)
	case len(m.pages) > 1 || a.next != "":
		return fmt.Sprintf("page %d", len(m.pages)) + map[bool]string{true: ", more below"}[a.next != ""]
	}
	return fmt.Sprintf("row %d of %d", m.cursor+1, len(keys))
}

func (m *model) drawList(f *frame, l layout) {
	cols, rows := m.table()
	widths := columnWidths(cols, f.w)
	head := make([]string, 0, len(cols))
	for i, c := range cols {
		if widths[i] > 0 {
			head = append(head, fit(c.title, widths[i], c.right))
		}
	}
	f.line(styleDim, head...)
	if len(rows) == 0 {
		f.line(styleDim, m.emptyText())
		return
	}
	for i := m.offset; i < min(m.offset+l.list, len(rows)); i++ {
		parts := make([]string, 0, len(cols))
		for j, cell := range rows[i] {
			if widths[j] > 0 {
				parts = append(parts, fit(cell, widths[j], cols[j].right))
			}
		}
		style := stylePlain
		if i == m.cursor && m.view != viewMembers {
			style = styleSelected
		}
		f.line(style, parts...)
	}
}

func (m *model) emptyText() string {
	switch {
	case !m.current():
		return "loading …"
	case m.view == viewSessions:
		return "no session"
	}
	return "no lock is held, waited for or closed, and none has a value"
}

func (m *model) drawFoot(f *frame) {
	switch {
	case m.typing && m.note != "":
		f.line(styleError, "prefix: "+sanitize(string(m.typed)), "  "+sanitize(m.note))
	case m.typing:
		f.line(styleHeader, "prefix: "+sanitize(string(m.typed))+"_", "  enter: apply  escape: cancel")
	default:
		f.line(styleDim, "q quit  1-3 views  s order  / prefix  enter details  arrows move")
	}
}

// drawPane draws the selected row's details, down to the given row.
func (m *model) drawPane(f *frame, to int) {
	if !m.current() || m.selected == "" {
		return
	}
	var lines []string
	switch m.view {
	case viewLocks:
		lines = m.lockDetails()
	case viewSessions:
		lines = sessionDetails(m.answer.sessions[m.cursor])
	}
	for i, text := range lines {
		style := stylePlain
		if i == 0 {
			style = styleHeader
		}
		if room := to - f.y; room <= 0 {
			return
		} else if room == 1 && i < len(lines)-1 {
			f.line(styleDim, fmt.Sprintf("… and %d more: enter", len(lines)-i))
			return
		}
		f.line(style, text)
	}
}

func (m *model) lockDetails() []string {
	l := m.answer.locks[m.cursor]
	if d := m.answer.detail; d != nil && d.Name == l.Name {
		l = d
	}
	head := "lock " + lockText(l.Name)
	if l.Limit > 1 {
		head += fmt.Sprintf(", %d of %d permits taken", len(l.Holders), l.Limit)
	}
	if l.Closed {
		head += ", closed for " + output.Duration(l.OpensIn) + " (" + l.ClosedCause + ")"
	}
	if l.HasValue {
		head += ", value " + sanitize(output.Value(l.Value))
	}
	out := []string{head}
	for i := range l.Holders {
		h := &l.Holders[i]
		text := fmt.Sprintf("  held %s by %s, session %d, grant %d, TTL left %s, renewed %s", output.Duration(h.Held), sanitize(render.HolderName(*h)), h.SessionID, h.Grant, output.Duration(h.TTLLeft), output.Ago(h.LastHeard))
		if h.Shared {
			text += ", shared"
		}
		if h.Revoked {
			text += ", REVOKED (" + h.RevokeWhy + ") by " + sanitize(h.RevokeBy)
		}
		out = append(out, text)
	}
	for i := range l.Queue {
		q := &l.Queue[i]
		text := fmt.Sprintf("  %d. waits %s: %s, session %d", q.Place, output.Duration(q.Waited), sanitize(render.WaiterName(*q)), q.SessionID)
		if q.Shared {
			text += ", shared"
		}
		out = append(out, text)
	}
	if more := l.Waiters - len(l.Queue); more > 0 && len(l.Queue) > 0 {
		out = append(out, fmt.Sprintf("  and %d more waiting", more))
	}
	return out
}

func sessionDetails(s *cluster.Session) []string {
	out := []string{fmt.Sprintf("session %d of %s, TTL %s, renewed %s", s.ID, sanitize(render.SessionName(s)), output.Duration(s.TTL), output.Ago(s.LastHeard))}
	for _, name := range s.Holds {
		out = append(out, "  holds "+lockText(name))
	}
	for _, name := range s.WaitsFor {
		out = append(out, "  waits for "+lockText(name))
	}
	return out
}

func lockText(name string) string { return sanitize(output.Quote(name)) }

func holderText(label, host string, session uint64) string {
	return sanitize(output.HolderName(label, host, session))
}
