//go:build integration

package pgoperator_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/engine/pglock"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// The manual's search found nothing in csvlog and jsonlog, which escape a record's quotes.
func TestManualsSearchWorksInEachLogFormat(t *testing.T) {
	t.Parallel()
	page := testutil.Must(os.ReadFile("../../../docs/operate/lock-history.md"))(t)
	search := regexp.MustCompile(`(?m)^\$ (grep .* postgresql\.log .*)$`).FindSubmatch(page)
	if search == nil {
		t.Fatal("the page has no search")
	}
	server := testutil.Must(pgtest.Start("logging_collector=on", "log_destination=stderr,csvlog,jsonlog", "log_filename=postgresql.log"))(t)
	t.Cleanup(func() { testutil.Check(t, server.Stop()) })
	d := &database{t: t}
	d.Store = pgruns.Store{DB: testutil.OpenDB(t, "pgx", server.Database(t)), Schema: pglock.DefaultSchema}
	testutil.Check(t, d.Store.Require(t.Context()))
	for _, lock := range []string{"billing", "billing-eu", "old-billing"} {
		d.exec(`SELECT @.holdfast_open(7, $1, 3600000, 'c', 'billing', 'here')`, lock)
		d.exec(`SELECT @.holdfast_acquire($1, 0, 1, $1, false)`, lock)
		d.exec(expireAll)
		d.exec(`SELECT @.holdfast_end($1)`, lock)
	}

	for _, name := range []string{"postgresql.log", "postgresql.csv", "postgresql.json"} {
		path := filepath.Join(server.Dir(), "data", "log", name)
		testwait.Until(t, "the last record in "+name, func() bool {
			log, _ := os.ReadFile(path) // the collector may not have created it yet
			return strings.Contains(string(log), "old-billing")
		})
		found, err := exec.Command("sh", "-c", strings.Replace(string(search[1]), "postgresql.log", path, 1)).Output()
		if err != nil || strings.Count(string(found), "session expired") != 1 {
			t.Errorf("%s: want one record, got %v:\n%s", name, err, found)
		}
	}
}
