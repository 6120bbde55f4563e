//go:build integration

package pgruns_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/testutil"
)

// fillViews gives each view some rows. The session "dead" has expired, and no call has noticed that.
func (c *caller) fillViews() {
	c.open("dead")
	c.exec(`SELECT holdfast.holdfast_acquire('own', i, 1, 'permits', false, 2) FROM generate_series(1, 3) AS i;
SELECT holdfast.holdfast_acquire('own', 4, 1, 'permits', false, 5, awaits_limit => true);
SELECT holdfast.holdfast_acquire(id, 5, 1, 'readers', false, shared => true) FROM unnest('{own,rival}'::text[]) AS id;
SELECT holdfast.holdfast_acquire('dead', 0, 1, 'report', false, of_key => 'monday', will_confirm => false);
SELECT holdfast.holdfast_acquire('dead', 1, 1, 'minimum', false, of_kind => 'minimum')`)
	const run = "acquire('own', 6, %d, 'billing', false, of_key => '%s', of_schedule => 'TZ=UTC 0 2 * * *')"
	for n, outcome := range []string{"succeeded", "failed"} {
		number := c.number(run, n, outcome)
		c.call("recorded", "confirm('billing', %d, true)", number)
		c.call("recorded", "release('own', 6, %d, 'billing', %d, '%s', %[1]d)", n, number, outcome)
	}
	c.call("held", run, 3, "today")
	number := c.number("acquire('rival', 7, 1, 'revoked', false)")
	c.exec(fmt.Sprintf(`SELECT holdfast.holdfast_revoke('revoked', %d, 'ann', true)`, number))
	c.call("held", "acquire('rival', 8, 1, 'long', false)")
	c.exec(`UPDATE holdfast.holdfast_request SET since = since - interval '10 s' WHERE lock = 'long'`)
	c.call("over", "release('rival', 8, 1, 'long')")
	c.call("held", "acquire('rival', 9, 1, 'scheduled', true, of_kind => 'job')")
	c.call("over", "release('rival', 9, 1, 'scheduled')")
	c.expire("dead")
}

// viewContents has columns of each view, and their values after [caller.fillViews].
var viewContents = map[string][2]string{
	"locks": {"lock, permits, holders, waiters", "billing 1 1 0, permits 2 2 2, readers 1 2 0"},
	"holders": {"lock, slot, is_shared, label, key, token = number",
		"billing 0 f own today t, permits 0 f own t, permits 1 f own t, readers t own t, readers t rival f"},
	"waiters": {"lock, place, permits, label", "permits 1 2 own, permits 2 5 own"},
	"runs": {"lock, key, attempt, outcome, cause",
		"billing failed 1 failed, billing succeeded 1 succeeded, billing today 1 starting, report monday 1 lost expired"},
	"failures": {"lock, key, outcome, exit_code", "billing failed failed 1, report monday lost"},
	"jobs": {"lock, cron, last_success IS NOT NULL, running_since IS NOT NULL, failed_keys",
		"billing 0 2 * * * t t 1, report f f 1"},
	"last_holds": {"lock, label, since <= ended", "scheduled rival t"},
	"history": {"lock, is_loss, cause, revoked_by, label, key",
		"long f released rival, report t expired dead monday, revoked t operator ann rival"},
}

func (d *database) wantViews(reader pgruns.Store) {
	d.t.Helper()
	for view, contents := range viewContents {
		var got string
		query := fmt.Sprintf(`SELECT string_agg(line, ', ' ORDER BY line COLLATE "C")
FROM holdfast.holdfast_%s, concat_ws(' ', %s) AS line`, view, contents[0])
		if err := reader.DB.QueryRow(query).Scan(&got); err != nil || got != contents[1] {
			d.t.Errorf("view %s has %q (%v), want %q", view, got, err, contents[1])
		}
	}
}

// The manual's view was temporary, which failed in a read-only session.
func TestAReadRoleCanUseTheViewsOnAStandby(t *testing.T) {
	s := newSite(t)
	s.open("rival")
	s.exec(`CREATE ROLE monitor LOGIN; CREATE ROLE dashboard LOGIN; GRANT USAGE ON SCHEMA holdfast TO dashboard`)
	testutil.Check(t, s.Upgrade(t.Context(), pgruns.UpgradeOptions{ReadRoles: []string{"monitor"}}))
	for view := range viewContents {
		s.exec(`GRANT SELECT ON holdfast.holdfast_` + view + ` TO dashboard`)
	}
	s.fillViews()
	s.becomeStandby()
	s.wantViews(s.as("monitor"))
	s.wantViews(s.as("dashboard"))
}

// A view must not change when a call records what it has already shown.
func TestViewsShowALossBeforeItIsRecorded(t *testing.T) {
	c := newCaller(t)
	c.fillViews()
	c.wantViews(c.Store)
	c.open("sweeper")
	c.want("0", `SELECT count(*) FROM holdfast.holdfast_request WHERE session = 'dead'`)
	c.wantViews(c.Store)
}

// The manual promises the columns.
func TestTheManualHasTheColumnsOfEachView(t *testing.T) {
	c := newCaller(t)
	page := string(testutil.Must(os.ReadFile("../../../docs/reference/postgresql-views.md"))(t))
	for view := range viewContents {
		_, section, _ := strings.Cut(page, "## `holdfast_"+view+"`")
		section, _, _ = strings.Cut(section, "\n## ")
		var columns []string
		for _, row := range regexp.MustCompile("(?m)^\\| (`.*?`) \\|").FindAllStringSubmatch(section, -1) {
			columns = append(columns, strings.ReplaceAll(row[1], "`", ""))
		}
		c.want(strings.Join(columns, ", "), `SELECT string_agg(attname, ', ' ORDER BY attnum) FROM pg_attribute
WHERE attrelid = $1::text::regclass AND attnum > 0`, "holdfast.holdfast_"+view)
	}
	c.fillViews()
	for _, block := range regexp.MustCompile("(?s)```sql\n(.*?);?\n```").FindAllStringSubmatch(page, -1) {
		c.want("true", `SELECT count(*) >= 0 FROM (`+block[1]+"\n) AS example")
	}
}
