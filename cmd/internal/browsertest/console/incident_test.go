//go:build integration

package console_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/cmd/internal/browsertest/browser"
	"holdfast/internal/harness/port"
	pb "holdfast/internal/wire/holdfastv1"
)

// The record had room for one operator, and the one who chose "Free now" took the other's place.
func (s scenario) twoOperators() {
	const lock = "two-operators"
	g := s.clients.acquire(s.session("stuck"), lock)
	s.revokeAsAnn(lock, g)
	for range 2 {
		request := fmt.Sprintf(`{"lock":%q,"grant":%d,"by":"bob","now":true}`, lock, g.Number)
		s.server.post(s.t, "LockService/RevokeGrant", request)
	}
	s.visit("lock", lock)
	s.shows(losses, "By ann. Freed by bob")
	s.shows(timeline, "by ann, freed by bob")
	s.visit("view", "audit")
	s.shows("tbody tr:nth-child(1)", "bob", "unchanged")
	s.shows("tbody tr:nth-child(2)", "bob", "done")
}

// The list of locks went by the last run's outcome alone.
func (s scenario) dismissedFailure() {
	for lock, call := range map[string]string{"quiet/dismissed": "DismissFailures", "quiet/retired": "RetireJob"} {
		session := s.session("cron")
		request := s.clients.request(session, 1, lock)
		request.GetAcquire().OnceFor = new("monday")
		grant := s.clients.send(request).GetAcquire().GetGrant()
		release := &pb.ReleaseRequest{Session: session, Grant: grant.Number, Failed: true}
		s.clients.send(&pb.ClientFrame{Body: &pb.ClientFrame_Release{Release: release}})
		s.run(`location.hash = "view=locks&prefix=quiet/"`)
		state := "tr[data-key=" + quote(lock) + "] [data-label=State]"
		s.shows(state, "Last run failed")
		s.server.post(s.t, "ScheduleService/"+call, fmt.Sprintf(`{"lock":%q}`, lock))
		s.shows(state, "dismissed")
		s.has(0, state+" .bad")
	}
}

// A job that has never run has no lock, and only locks were searched.
func (s scenario) declaredJob() {
	s.server.post(s.t, "ScheduleService/SetJob", `{"lock":"yearly/report","schedule":{"everyMs":3600000}}`)
	s.run(`location.hash = "view=locks&prefix=yearly"`)
	s.shows(`tr[data-key="yearly/report"]`, "Never run")
	s.inspect("search-for-a-job")
	s.visit("lock", "revoked-run")
	s.shows("[data-key=Schedule] code", "--time-zone")
}

func (s scenario) longValue() {
	request := s.clients.request(s.session("configurer"), 1, "tall")
	request.GetAcquire().Value = []byte(strings.Repeat("x\n", 2000))
	s.clients.send(request)
	s.visit("lock", "tall")
	s.shows("pre", "x\nx\n")
	s.await(`document.documentElement.scrollHeight < 2000`)
	s.inspect("long-value")
}

// The log's clock loses the time between the last entry and a crash, and "since" was worked out from it.
func TestSinceSurvivesACrash(t *testing.T) {
	m := member{Name: "n1", Dir: t.TempDir(), Addr: port.For(t)}
	process := m.start(t)
	m.awaitReady(t, process)
	p, c := openPage(t, m), m.connect(t)
	c.acquire(c.open("steady", "", time.Hour), "billing")
	p.visit("lock", "billing")
	const held = `document.querySelector('[data-label="Held for"]')`
	p.await(`parseInt(` + held + `.textContent) >= 4 && !` + held + `.textContent.includes("ms")`)
	since, err := browser.Eval[string](p.Tab, held+`.querySelector("small").textContent`)
	check(t, err)

	p.Forgive("ERR_")
	process.Kill()
	m.awaitReady(t, m.start(t))
	m.connect(t).open("later", "", time.Hour) // an entry of the new term
	check(t, p.Reload())
	p.shows(`[data-label="Held for"] small`, since)
}
