//go:build integration

package commandtest

import "testing"

func TestGuardAcceptsAJoinedConnection(t *testing.T) {
	for name, guard := range map[string]string{
		"table":    `--lock "$NAME/1"`,
		"template": `--lock-template "$NAME/{id}"`,
		"rows":     `--lock-template "$NAME/{id}" --row-token fence`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.exec("ALTER TABLE item ADD PRIMARY KEY (id), ADD n int DEFAULT 0")
			s.sh(`holdfast gate sql install --dsn "$DATABASE_URL" --table item ` + guard).expect(0)
			under := func(lock, script string) command {
				s.setenv("INNER=" + script)
				return s.sh(`holdfast run "$NAME/` + lock + `" --ttl 5m --fence DATABASE_URL -- sh -ec "$INNER"`)
			}
			const update, refused = `-c 'UPDATE item SET n = n + 1' `, "carries no fencing token"
			under("1", psql+`-c 'INSERT INTO item VALUES (1)' `+update+`-c 'DISCARD ALL' -c 'BEGIN ISOLATION LEVEL SERIALIZABLE' `+update+update+`-c COMMIT`).expect(0)
			s.want("SELECT n FROM item", "3")

			s.sh(psql+update).expect(1, refused)
			under("2", psql+update).expect(1, refused)
			under("1", psql+update+`-c "CALL holdfast.holdfast_leave('$HOLDFAST_TOKEN')" `+update).expect(1, refused)
			// The row of an earlier session with this process ID, and that of an older token from a dump.
			for _, change := range []string{"started = started - interval '1 s'", "number = number - 1"} {
				under("1", psql+`-c "UPDATE holdfast.holdfast_join_session SET `+change+` WHERE pid = pg_backend_pid()" `+update).expect(1, refused)
			}
			s.want("SELECT n FROM item", "4")

			// A block of another lock, on a connection that has joined both.
			s.setenv("BLOCK=" + psql + `-c BEGIN -c "SELECT holdfast.holdfast_fence(ARRAY['$HOLDFAST_TOKEN'])" ` + update + `-c COMMIT`)
			under("1", `holdfast run "$NAME/2" --ttl 5m --fence DATABASE_URL -- sh -ec "$BLOCK"`).expect(0)

			// A function of another role, which cannot see the session.
			s.exec(`CREATE ROLE ` + s.name + `_owner; GRANT USAGE ON SCHEMA holdfast TO PUBLIC; GRANT SELECT, UPDATE ON item, holdfast.holdfast_gate_mark TO PUBLIC;
CREATE FUNCTION bump() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'UPDATE item SET n = n + 1'; ALTER FUNCTION bump OWNER TO ` + s.name + `_owner`)
			under("1", psql+"-c 'SELECT bump()'").expect(0)
			s.want("SELECT n FROM item", "6")
		})
	}
}

// A guard remembers a join until the transaction ends, which must not open the tables of other locks.
func TestJoinOpensOnlyTheTablesOfItsLock(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.sh(query + `-c 'CREATE TABLE other (id int)'
holdfast gate sql install --dsn "$DATABASE_URL" --table item --lock "$NAME"
holdfast gate sql install --dsn "$DATABASE_URL" --table other --lock other`).expect(0)
	s.fenced(psql+`-1 -c 'INSERT INTO item VALUES (1)' -c 'INSERT INTO other VALUES (1)'`).expect(1, `public.other is guarded by lock "other"`)
}

func TestGuardRefusesARoleWithoutRightsOnTheGate(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.start(binary, "gate", "sql", "install", "--dsn", postgres.DSN(s.name), "--table", "item", "--lock", s.name).expect(0)
	s.sh(psql+"-c 'INSERT INTO item VALUES (1)'").expect(1, "carries no fencing token")
}
