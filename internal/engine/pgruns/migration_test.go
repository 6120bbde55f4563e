//go:build integration

package pgruns_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"holdfast/internal/engine/pgruns"
	"holdfast/internal/testkit/pgtest"
	"holdfast/internal/testkit/testutil"
	"holdfast/internal/testkit/testwait"
)

// An upgrade that locked a table until its migration's commit would stop all renewals meanwhile.
func TestOpenMigrationLocksNoTableInUse(t *testing.T) {
	for name, damage := range map[string]string{
		"older":   pgtest.LowerRevision,
		"current": `SELECT`,
	} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t)
			testutil.Check(t, d.Install(t.Context()))
			d.exec(`SELECT holdfast.holdfast_open(7, id, 1000000, 'c', '', '') FROM unnest('{s,other}'::text[]) AS id`)
			d.exec(damage)
			script := pgruns.UpgradeSQL(d.Schema, d.options("{a}"))
			// Two migrations may have the script. Django's end by checking their constraints.
			migration := d.begin(sql.LevelDefault, script+script+d.fill(`SET CONSTRAINTS ALL IMMEDIATE; SET LOCAL ROLE {b}`))
			d.exec(`BEGIN; SET LOCAL lock_timeout = '1ms';
SELECT holdfast.holdfast_acquire('s', 0, 1, 'job', false);
SELECT holdfast.holdfast_acquire('other', 0, 1, 'job', false);
SELECT holdfast.holdfast_keepalive('s'); SELECT holdfast.holdfast_end('s'); COMMIT`)
			testutil.Check(t, migration.Commit())
			d.wantUsable(true)
		})
	}
}

// Clients that waited in the database took all of a pooler's connections.
func TestAClientOnlyTriesTheInstallersLock(t *testing.T) {
	d := newDatabase(t)
	migration := d.begin(sql.LevelDefault, pgruns.UpgradeSQL(d.Schema, d.options("{a}")))
	client := d.as("{a}")
	client.DB.SetMaxOpenConns(1)

	testwait.Until(t, "an error that names the migration", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := client.Install(ctx)
		return err != nil && strings.Contains(err.Error(), "perhaps a migration")
	})
	done := make(chan error)
	go func() { done <- client.Install(t.Context()) }()
	testwait.Until(t, "a statement between two of the client's attempts", func() bool {
		var previous string
		testutil.Check(t, client.DB.QueryRow(`SELECT 'ran'`).Scan(&previous))
		return client.DB.Stats().WaitCount > 0
	})
	d.want("0", `SELECT count(*) FROM pg_locks WHERE NOT granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`)
	testutil.Check(t, migration.Commit())
	testutil.Check(t, <-done) // its role could not have installed anything
}

func TestAClientThatMayNotUpgradeNamesTheRoleAndTheCommand(t *testing.T) {
	d := newDatabase(t)
	testutil.Check(t, d.Upgrade(t.Context(), d.options("{a}")))
	d.exec(pgtest.DamageEngine)
	err := d.as("{a}").Install(t.Context())
	if !pgruns.HasRemedy(err) {
		t.Fatalf("%v is not marked as having a remedy", err)
	}
	const command = "as postgres, run: holdfast engine install ("
	for _, want := range []string{"revision 7", "role {a} cannot install it", command} {
		if !strings.Contains(err.Error(), d.fill(want)) {
			t.Errorf("got %v, want %q", err, d.fill(want))
		}
	}
	// This role cannot even see that the engine is incomplete.
	err = d.as("{b}").Require(t.Context())
	if want := d.fill("holdfast engine install --job-role {b}"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	d.wantUsable(false)
}
