//go:build integration

package console_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"holdfast/cmd/internal/browsertest/browser"
	"holdfast/internal/harness/port"
	pb "holdfast/internal/wire/holdfastv1"
)

const losses = `[data-key="Losses and long holds"]`

// TestConsoleSaysWhatHappened shares one server and one browser among its rows.
func TestConsoleSaysWhatHappened(t *testing.T) {
	m := member{Name: "n1", Dir: t.TempDir(), Addr: port.For(t), SnapshotEntries: 20}
	process := m.start(t)
	m.awaitReady(t, process)
	tab := openPage(t, m).Tab
	for _, row := range []struct {
		name string
		run  func(scenario)
	}{
		{"one outcome", scenario.oneOutcome},
		{"revoked run", scenario.revokedRun},
		{"two operators", scenario.twoOperators},
		{"dismissed failure", scenario.dismissedFailure},
		{"declared job", scenario.declaredJob},
		{"long value", scenario.longValue},
		{"pending revocation", scenario.pendingRevocation},
		{"dialog after Back", scenario.dialogAfterBack},
		{"slow clock", scenario.slowClock},
		{"clock set forward", scenario.clockSetForward},
		{"token with a colon", scenario.tokenWithColon},
		{"value of several lines", scenario.multilineValue},
		{"place in the list", scenario.placeInList},
		{"long names", scenario.longNames},
		{"malformed address", scenario.malformedAddress},
		{"hidden sessions", scenario.hiddenSessions}, // applies a policy
		{"dead server", scenario.deadServer},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := scenario{page: page{tab, t}, server: m, process: process, clients: m.connect(t)}
			s.resize(1280, 800)
			check(t, s.Reload())
			row.run(s)
		})
	}
}

func (p page) resize(width, height int) {
	p.t.Helper()
	check(p.t, p.SetLook(browser.Look{Width: width, Height: height}))
	p.await(fmt.Sprint("innerWidth === ", width))
}

func (p page) run(statement string) {
	p.t.Helper()
	_, err := browser.Eval[bool](p.Tab, "{"+statement+"}; true")
	check(p.t, err)
}

func (s scenario) revokeAsAnn(lock string, g *pb.Grant) {
	s.server.post(s.t, "LockService/RevokeGrant", fmt.Sprintf(`{"lock":%q,"grant":%d,"by":"ann"}`, lock, g.Number))
}

// The timeline and the record each worked out an outcome from their own part of the facts.
func (s scenario) oneOutcome() {
	c := s.clients
	failing, healthy := s.session("failing"), s.session("healthy")
	failingGrant, healthyGrant := c.acquire(failing, "failed"), c.acquire(healthy, "released")

	s.revokeAsAnn("revoked", c.acquire(c.open("stopped", "", 10*time.Second), "revoked"))
	c.acquire(c.open("crashed", "", 3*time.Second), "expired")

	slow := s.session("slow")
	request := c.request(slow, 1, "max-hold")
	request.GetAcquire().MaxHoldMs = 1000
	slowGrant := c.send(request).GetAcquire().GetGrant()
	s.visit("lock", "max-hold")
	s.shows(holders, "Free now")
	c.release(slow, slowGrant)

	outcome := func(lock, want string) {
		s.visit("lock", lock)
		s.shows("h1", lock)
		s.shows(losses+" .badge", want)
		s.shows(timeline+" .badge", want)
	}
	outcome("max-hold", "Max hold reached")
	outcome("expired", "Lease expired")
	outcome("revoked", "Revoked") // the first two grants are long holds by then
	release := &pb.ReleaseRequest{Session: failing, Grant: failingGrant.Number, Failed: true, ExitCode: new(int32(7))}
	c.send(&pb.ClientFrame{Body: &pb.ClientFrame_Release{Release: release}})
	c.release(healthy, healthyGrant)
	outcome("failed", "Failed")
	outcome("released", "Released")
}

// The tables of runs had their own words for a run's cause.
func (s scenario) revokedRun() {
	session := s.session("cron")
	request := s.clients.request(session, 1, "revoked-run")
	request.GetAcquire().OnceFor = new("monday")
	grant := s.clients.send(request).GetAcquire().GetGrant()
	s.revokeAsAnn("revoked-run", grant)
	s.clients.release(session, grant)
	s.visit("lock", "revoked-run")
	s.shows(losses, "Revoked", "By ann")
	s.shows(runs, "Lost", "Revoked. By ann")
	s.shows(`[data-key="Failed keys"]`, "Lost", "Revoked. By ann")
	s.visit("view", "jobs")
	s.shows(`tr[data-key=revoked-run] [data-label="Last run"]`, "Lost", "Revoked")
}

// The badge of a revoked holder took the place of its countdown.
func (s scenario) pendingRevocation() {
	const lock = "billing/pending"
	first := s.session("month-end-invoices")
	earlier := s.clients.acquire(first, lock)
	s.revokeAsAnn(lock, earlier)
	s.clients.release(first, earlier)
	s.revokeAsAnn(lock, s.clients.acquire(s.session("month-end-report"), lock))
	s.visit("lock", lock)
	s.shows(holders+` [data-label="Lease left"]`, "Revoked", "59m", "ann")
	for _, width := range []int{390, 768, 960, 1024, 1280} {
		s.resize(width, 800)
		s.await(`[...document.querySelectorAll(".scroll")].every((table) => table.scrollWidth <= table.clientWidth)`)
	}
	s.inspect("revoking")
}

func (s scenario) dialogAfterBack() {
	s.clients.acquire(s.session("deployer"), "deploy")
	s.find("deploy")
	s.click("tbody a")
	s.click(holders + " button")
	s.has(1, "dialog[open]")
	s.run("history.back()")
	s.shows("h1", "Locks")
	s.has(0, "dialog[open]")
}

// Some ages came from the server, and others from the browser's clock.
func (s scenario) slowClock() {
	s.server.post(s.t, "ScheduleService/SetJob", `{"lock":"hourly","schedule":{"everyMs":3600000}}`)
	session := s.session("cron")
	request := s.clients.request(session, 1, "hourly")
	request.GetAcquire().OnceFor = new("first")
	s.clients.release(session, s.clients.send(request).GetAcquire().GetGrant())
	s.clients.acquire(session, "clock")

	s.run(`const now = Date.now; window.realNow = now; Date.now = () => now() - 600_000`)
	s.visit("view", "jobs")
	cell := func(label string) string {
		return `document.querySelector('tr[data-key=hourly] [data-label="` + label + `"]').textContent`
	}
	s.await(cell("Last run") + `.includes("Ended " + ` + cell("Last success") + `)`)
	s.await(`/^in 5\dm/.test(` + cell("Next due") + `)`)
	s.visit("lock", "clock")
	s.await(`Math.abs(Date.parse(document.querySelector('[data-label="Held for"] small').textContent.replace(/since|at/g, "")) - realNow()) < 300_000`)
}

func (s scenario) clockSetForward() {
	s.server.post(s.t, "ScheduleService/SetJob", `{"lock":"forward","schedule":{"everyMs":3600000}}`)
	s.visit("lock", "forward")
	s.shows(`[data-label="Next due"]`, "in ")
	s.run(`const now = Date.now; Date.now = () => now() + 1_800_000`)
	s.visit("view", "jobs")
	s.await(`/^in (1h|5\dm)/.test(document.querySelector('tr[data-key=forward] [data-label="Next due"]').textContent)`)
}

// tokenWithColon needs a server of its own, because with a token file a local caller is no operator.
func (s scenario) tokenWithColon() {
	const token = "vault:secret-0123456789-0123456789"
	m := member{Name: "n1", Dir: s.t.TempDir(), Addr: port.For(s.t), Operators: filepath.Join(s.t.TempDir(), "operators")}
	check(s.t, os.WriteFile(m.Operators, []byte("ann:"+token+"\n"), 0o600))
	m.awaitReady(s.t, m.start(s.t))
	check(s.t, s.Go("http://"+m.Addr+"/console"))
	defer func() { check(s.t, s.Go("http://"+s.server.Addr+"/console")) }()
	for _, entered := range []string{token, "ann:" + token} {
		s.shows("#account", "Sign in")
		s.click("#account button")
		check(s.t, s.Type(entered))
		check(s.t, s.Press(kb.Enter))
		s.shows("#account", "Sign out")
		s.click("#account button")
	}
}

func (s scenario) multilineValue() {
	request := s.clients.request(s.session("configurer"), 1, "config")
	request.GetAcquire().Value = []byte("one\r\n\ttwo\nthree\x1b")
	s.clients.send(request)
	s.visit("lock", "config")
	s.shows("pre", "one\n\ttwo\nthree\\u001b")
}

func (s scenario) placeInList() {
	owner := s.session("indexer")
	var frames []*pb.ClientFrame
	for lane := range 50 {
		frames = append(frames, s.clients.request(owner, lane+1, fmt.Sprintf("shard/%02d", lane)))
	}
	s.clients.send(frames...)
	check(s.t, s.Press("/"))
	check(s.t, s.Press(kb.Backspace))
	check(s.t, s.Type(" shard/ ")) // as it may be pasted
	s.has(50, "tbody tr")
	s.run(`addEventListener("click", () => window.left = scrollY, {once: true})`)
	s.click("tr[data-key='shard/40'] a")
	s.shows(holders, "indexer")
	s.await("left > 500 && scrollY === 0")
	s.run("history.back()")
	s.has(50, "tbody tr")
	s.await("scrollY === left")
}

func (s scenario) longNames() {
	padding := strings.Repeat("x", 40)
	for _, name := range []string{padding + "/east/" + padding, padding + "/west/" + padding, "unique" + padding + padding} {
		s.server.post(s.t, "ScheduleService/SetJob", fmt.Sprintf(`{"lock":%q,"schedule":{"everyMs":3600000}}`, name))
	}
	s.visit("view", "jobs")
	s.shows("tbody", "/east/", "/west/", "x…x")
}

// The server's refusal of a request that it cannot decode has no kind, and counted as an outage.
func (s scenario) malformedAddress() {
	for _, address := range []string{"view=sessions&session=abc", "view=sessions&session=-1", "view=leases&lease=1e3", "view=audit&page=x",
		"view=etcd&name=YWJjZ", "view=etcd&name=a-_b", "view=etcd&name=%25"} {
		s.visit("view", "refusals")
		s.shows("h1", "Refusals")
		s.run("location.hash = " + quote(address))
		s.shows("h1", "Invalid request")
		s.shows("main", "address")
		s.has(0, "#stale p")
	}
}

// The server omits the sessions that a caller may not see, and the page took that for none.
func (s scenario) hiddenSessions() {
	s.server.post(s.t, "AccessService/ApplyPolicy", `{"policy":`+quote(`
roles: {admin: [{allow: [operate], locks: ["*"]}], view: [{allow: [read], locks: [billing]}]}
identities: {root: {roles: [admin], tokens: [`+rootToken+`]}, viewer: {roles: [view], tokens: [`+viewerToken+`]}}`)+`}`)
	s.clients.stream.RequestHeader().Set("Authorization", "Bearer "+rootToken)
	s.clients.acquire(s.session("auditor"), "billing/ledger")
	s.visit("view", "sessions")
	s.shows("h1", "Sign in")
	s.signIn(viewerToken)
	s.shows("main", "You have no open session", "may not see")
	s.run(`location.hash = "view=sessions&identity=root"`)
	s.shows("main", "You may not see the sessions of root")
	s.visit("view", "refusals")
	s.shows("main", "refused token for a lock that you may read")
	s.visit("lock", "billing/ledger")
	s.shows("main", "refused token for this lock")
	s.visit("view", "sessions")

	s.click("#account button")
	s.signIn("root:" + rootToken) // a line of a token file
	s.shows("main", "auditor")
	s.run(`location.hash = "view=sessions&identity=viewer"`)
	s.shows("main", "No session is open")
}

func (s scenario) deadServer() {
	s.resize(390, 400)
	s.visit("lock", "billing/ledger")
	s.shows(timeline, "Still held")
	s.run("scrollTo(0, 500)")
	s.process.Kill()
	s.shows(timeline, "Last seen held")
	s.await(`scrollY > 300 && document.elementFromPoint(100, 10).closest("#stale")`)
	s.restartFromSnapshot()
}

// Only the member's record, which is not stored, said why and by whom a grant of oneOutcome was revoked.
func (s scenario) restartFromSnapshot() {
	s.server.start(s.t)
	for lock, want := range map[string]string{"max-hold": "Max hold reached", "revoked": "by ann"} {
		s.visit("lock", lock)
		s.shows("h1", lock)
		s.shows(losses, "No loss")
		s.shows(timeline, want)
	}
}
