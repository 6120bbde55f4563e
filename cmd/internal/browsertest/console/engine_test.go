//go:build integration

package console_test

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"holdfast/cmd/internal/engineconsole"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
)

const oddName = `<img src=x onerror=alert(1)> "a" & 'b'`

// nightShift has a hung ShedLock job, a stalled queue with an odd name, an election, and jobs in several states.
const nightShift = `
SELECT @.holdfast_open(7, 'secret-' || i, 3600000, 'c', 'shop', 'app-' || i) FROM generate_series(1, 3) AS i;
SELECT @.holdfast_acquire('secret-2', 1, 1, 'sendInvoices', true, of_kind => 'job');
SELECT @.holdfast_release('secret-2', 1, 1, 'sendInvoices');
SELECT @.holdfast_acquire('secret-1', 1, 1, 'sendInvoices', true, of_kind => 'job');
SELECT @.holdfast_mark_overdue(lock, number) FROM @.holdfast_holders;
SELECT @.holdfast_acquire('secret-' || i, 2, 1, 'scheduler', false, of_kind => 'candidate') FROM generate_series(1, 2) AS i;
SELECT @.holdfast_acquire('secret-' || i, 3, 1, 'stock/import', false) FROM generate_series(3, 1, -1) AS i;
SELECT @.holdfast_acquire('secret-1', 4, 1, {odd}, false);
SELECT @.holdfast_declare(name, '', '', 86400000, 0, '', false, false) FROM unnest('{billing,unused}'::text[]) AS name;
SELECT @.holdfast_acquire('secret-1', 5, n, name, true, of_key => '2027-03-14', will_confirm => false),
	@.holdfast_release('secret-1', 5, n, name, NULL, 'failed', 3)
FROM unnest('{billing,export}'::text[]) WITH ORDINALITY AS job (name, n);
SELECT @.holdfast_dismiss('export', '');
UPDATE @.holdfast_schedule SET declared = declared - interval '26 h' WHERE lock = 'billing';
UPDATE @.holdfast_request SET since = since - interval '47 min' WHERE lock <> 'scheduler';
UPDATE @.holdfast_session SET heard = heard - interval '40 min' WHERE id = 'secret-3'`

// engineConsole serves the console of a database, as a role.
func engineConsole(t *testing.T, postgres *pgtest.Cluster, role string) member {
	db := testutil.OpenDB(t, "pgx", postgres.DSN("postgres")+"&user="+role)
	console, err := engineconsole.NewServer(engineconsole.Config{
		Store: pgruns.Store{DB: db, Schema: "holdfast"}, Exposure: engineconsole.Loopback,
		Logger: slog.New(slog.DiscardHandler),
	})
	check(t, err)
	listener := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	go func() { _ = console.Serve(listener) }()
	t.Cleanup(func() { _ = console.Close() })
	return member{Addr: listener.Addr().String()}
}

func TestConsoleOnPostgreSQL(t *testing.T) {
	postgres := testutil.Must(pgtest.Start())(t)
	t.Cleanup(func() { _ = postgres.Stop() })
	owner := pgruns.Store{DB: testutil.OpenDB(t, "pgx", postgres.DSN("postgres")), Schema: "holdfast"}
	testutil.Must(owner.DB.Exec(`CREATE ROLE monitor LOGIN; CREATE ROLE jobs LOGIN`))(t)
	check(t, owner.Upgrade(t.Context(), pgruns.UpgradeOptions{ReadRoles: []string{"monitor"}, JobRoles: []string{"jobs"}}))
	testutil.Must(owner.DB.Exec(strings.Replace(pgruns.InSchema(nightShift, "holdfast"), "{odd}", "$$"+oddName+"$$", 1)))(t)
	const holders, overdue = "[data-key=Holders]", `[data-key="Held past lockAtMostFor"]`

	p := openPage(t, engineConsole(t, postgres, "monitor"))
	p.shows(overdue, "sendInvoices", "app-1")
	p.shows("[data-key=Queues]", "stock/import", "scheduler", "Candidate")
	p.has(3, "#nav a")
	p.inspect("engine-overview")
	p.click(overdue + " a")
	p.shows("main", "Held past its limit", "Last run", "app-2")
	p.has(0, "main button")
	p.visit("lock", "stock/import")
	p.shows(holders, "Not renewing", "Last renewal 4")
	p.has(2, "[data-key=Waiters] tbody tr")

	p.visit("view", "locks")
	p.shows(`tr[data-key=billing]`, "Last run failed", "Overdue")
	p.shows("tbody", oddName)
	p.visit("lock", oddName)
	p.shows("h1", oddName)
	p.has(0, "main img")
	p.visit("view", "jobs")
	p.shows(`tr[data-key=export]`, "Failed, dismissed")
	p.find("unused")
	p.await(`!document.querySelector("main").textContent.includes("No locks")`)
	p.await(`location.hash = "view=locks&page=%25"`)
	p.shows("main", "This address is damaged")

	check(t, p.Go("http://"+engineConsole(t, postgres, "jobs").Addr+"/console#lock=sendInvoices"))
	p.click(holders + " button")
	p.confirm("The grant is revoked")
	p.shows(holders, "Free now")
	p.click(holders + " button")
	p.confirm("The grant has ended")
	p.shows(losses, "Revoked", "app-1", "By ")
	p.shows(holders, "No client holds")

	check(t, postgres.End())
	p.shows("#stale", "the database does not answer")
}
