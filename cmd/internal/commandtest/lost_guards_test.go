//go:build integration

package commandtest

import "testing"

const lostGuards = "have lost their guards"

// A command that dropped a guard with its table or its gate exited with 0, and left the table open.
func TestLostGuardFailsTheRun(t *testing.T) {
	for name, guard := range map[string]string{"table": `--lock "$NAME"`, "template": `--lock-template "$NAME/{id}"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.install()
			s.setenv("DUMP=" + t.TempDir() + "/dump")
			s.sh(`pg_dump -Fc -t item -f "$DUMP" "$DATABASE_URL"`).expect(0)
			install := `holdfast gate sql install --dsn "$DATABASE_URL" --table item ` + guard
			const recreate = query + "-c 'DROP TABLE item; CREATE TABLE item (id int)';"
			for _, harmful := range []string{dropGate, cleanRestore, recreate, query + "-c 'ALTER TABLE item DISABLE TRIGGER USER'"} {
				s.sh(install).expect(0)
				s.fenced(harmful).expect(1, lostGuards, "public.item")
			}
			for _, healthy := range []string{
				recreate + install,
				`pg_dump -Fc -f "$DUMP" "$DATABASE_URL";` + cleanRestore,
				query + `-c "SELECT holdfast.holdfast_guard_remove('item')"`,
				query + "-c 'ALTER TABLE item RENAME TO old; ALTER TABLE old ADD n int; DROP TABLE old'",
			} {
				s.sh(install).expect(0)
				s.fenced(healthy).lacks(0, "guards")
			}
		})
	}
}

func TestMySQLLostGuardFailsTheRun(t *testing.T) {
	onBoth(t, func(s *mysqlShop) {
		s.exec("SET GLOBAL log_bin_trust_function_creators = 1")
		const install = `holdfast gate sql install --dsn "$DATABASE_URL" --table item --lock billing`
		s.sh(install).expect(0)
		s.client(mysql+`-e 'DROP TABLE item; CREATE TABLE item (id int)'`).expect(1, lostGuards, ": item;")

		s.sh(install).expect(0)
		s.client(mysql+`-e 'ALTER TABLE item ADD n int'`).lacks(0, "guards")
		const dropTriggers = `-Ne "SELECT CONCAT('DROP TRIGGER ', trigger_name, ';') FROM information_schema.TRIGGERS WHERE trigger_schema = DATABASE() AND event_object_table = 'item'"`
		s.client(`(`+mysql+dropTriggers+`) | `+mysql).lacks(0, "guards")

		s.sh(install).expect(0)
		s.client(mysql+`-e 'DROP TABLE item'`).lacks(0, "guards")
	})
}
