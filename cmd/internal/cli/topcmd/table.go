package topcmd

import (
	"fmt"
	"slices"
	"time"

	"holdfast/cmd/internal/cli/output"
	"holdfast/cmd/internal/cli/render"
	"holdfast/engine/cluster"
)

type column struct {
	title string
	width int  // the least that is of use
	grow  int  // its share of the room that is left
	drop  int  // where it is too narrow, those with the highest go first
	right bool // numbers
}

var lockColumns = []column{
	{title: "LOCK", width: 12, grow: 3},
	{title: "STATE", width: 8, drop: 3, grow: 1},
	{title: "WAIT", width: 5, drop: 1, right: true},
	{title: "HELD", width: 8, drop: 4, right: true},
	{title: "TTL LEFT", width: 8, drop: 5, right: true},
	{title: "RENEWED", width: 8, drop: 6, right: true},
	{title: "GRANTS/S", width: 8, drop: 7, right: true},
	{title: "GRANT", width: 7, drop: 8, right: true},
	{title: render.IdentityColumn, width: 8, drop: 3, grow: 1},
	{title: "HOLDER", width: 12, drop: 2, grow: 3},
}

var sessionColumns = []column{
	{title: "SESSION", width: 9, right: true},
	{title: render.IdentityColumn, width: 8, drop: 3, grow: 1},
	{title: "CLIENT", width: 12, drop: 1, grow: 2},
	{title: "STATE", width: 9, drop: 6, grow: 1},
	{title: "TTL LEFT", width: 8, drop: 4, right: true},
	{title: "RENEWED", width: 8, drop: 5, right: true},
	{title: "AGE", width: 8, drop: 7, right: true},
	{title: "HOLDS", width: 10, drop: 3, grow: 2},
	{title: "WAITS FOR", width: 10, drop: 2, grow: 2},
}

var memberColumns = []column{
	{title: "MEMBER", width: 10, grow: 1},
	{title: "ROLE", width: 8, drop: 1},
	{title: "STATE", width: 12, drop: 2, grow: 1},
	{title: "LOG", width: 10, drop: 4, right: true},
	{title: "BEHIND", width: 8, drop: 3, right: true},
	{title: "CLIENTS", width: 15, drop: 5, grow: 1},
	{title: "PEERS", width: 15, drop: 6, grow: 1},
}

// columnWidths divides w among columns; 0 is for one that has no room.
func columnWidths(cols []column, w int) []int {
	widths := make([]int, len(cols))
	room := w + 1
	for i, c := range cols {
		widths[i] = c.width
		room -= c.width + 1
	}
	for room < 0 {
		worst := -1
		for i, c := range cols {
			if widths[i] > 0 && (worst < 0 || c.drop >= cols[worst].drop) {
				worst = i
			}
		}
		if cols[worst].drop == 0 {
			break // what is left is cut at the edge
		}
		room += widths[worst] + 1
		widths[worst] = 0
	}
	shares := 0
	for i, c := range cols {
		if widths[i] > 0 {
			shares += c.grow
		}
	}
	for i, c := range cols {
		if widths[i] > 0 && c.grow > 0 && room > 0 {
			more := room * c.grow / shares
			widths[i] += more
			room, shares = room-more, shares-c.grow
		}
	}
	return widths
}

// table is the list as cells, ready for the screen.
func (m *model) table() (cols []column, rows [][]string) {
	if !m.current() {
		return withoutEmptyIdentity([...][]column{lockColumns, sessionColumns, memberColumns}[m.view], nil)
	}
	switch m.view {
	case viewSessions:
		for _, s := range m.answer.sessions {
			rows = append(rows, sessionCells(s))
		}
		return withoutEmptyIdentity(sessionColumns, rows)
	case viewMembers:
		for i := range m.answer.cluster.Members {
			row := memberRow(m.answer.cluster, &m.answer.cluster.Members[i])
			for j := range row {
				row[j] = sanitize(row[j])
			}
			rows = append(rows, row)
		}
		return memberColumns, rows
	}
	for _, l := range m.answer.locks {
		rows = append(rows, m.lockCells(l))
	}
	return withoutEmptyIdentity(lockColumns, rows)
}

func withoutEmptyIdentity(cols []column, rows [][]string) ([]column, [][]string) {
	if i := slices.IndexFunc(cols, func(c column) bool { return c.title == render.IdentityColumn }); i >= 0 && render.DropEmptyColumn(rows, i) {
		cols = slices.Delete(slices.Clone(cols), i, i+1)
	}
	return cols, rows
}

func (m *model) lockCells(l *cluster.Lock) []string {
	state, held, left, heard, grant, identity, holder, rate := "free", "", "", "", "", "", "", ""
	if l.Closed {
		state = "closed " + shortDuration(l.OpensIn)
	}
	if len(l.Holders) > 0 {
		h := &l.Holders[0]
		state = "held"
		switch {
		case h.Revoked:
			state = "REVOKED"
		case h.Shared:
			state = "shared"
		}
		held, left, heard, grant = shortDuration(heldLongest(l)), shortDuration(h.TTLLeft), heardText(h), output.Number(h.Grant)
		identity, holder = sanitize(h.Identity), holderText(h.Label, h.Host, h.SessionID)
		if more := len(l.Holders) - 1; more > 0 {
			holder = "+" + output.Number(uint64(more)) + " " + holder
		}
	}
	if r := m.rate.byLock[l.Name]; r > 0 {
		rate = rateText(r)
	}
	return []string{lockText(l.Name), state, output.Number(uint64(l.Waiters)), held, left, heard, rate, grant, identity, holder}
}

// shortDuration is a duration in at most eight characters.
func shortDuration(d time.Duration) string {
	switch {
	case d >= 1000*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Hour:
		d = d.Round(time.Minute)
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return output.Duration(d)
}

// heardText formats the time since a holder's last renewal.
func heardText(h *cluster.Holder) string {
	if h.LastHeard == nil {
		return "not yet"
	}
	return shortDuration(*h.LastHeard)
}

func sessionCells(s *cluster.Session) []string {
	heard := "not yet"
	if s.LastHeard != nil {
		heard = shortDuration(*s.LastHeard)
	}
	return []string{
		output.Number(s.ID), sanitize(s.Identity), sanitize(output.HolderText(s.Label, s.Host, "")), sessionState(s), shortDuration(s.TTLLeft), heard, shortDuration(s.Age),
		namesText(s.Holds), namesText(s.WaitsFor),
	}
}

// namesText lists lock names, after their count if there are several.
func namesText(locks []string) string {
	if len(locks) < 2 {
		return sanitize(render.LockNames(locks))
	}
	return output.Number(uint64(len(locks))) + ": " + sanitize(render.LockNames(locks[:min(len(locks), 10)]))
}
