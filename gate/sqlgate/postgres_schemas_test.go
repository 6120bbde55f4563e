//go:build integration

package sqlgate_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"holdfast/gate/sqlgate"
)

// The settings that record a check named no schema, so one gate's check passed for the other's.
func TestEachSchemaChecksTheToken(t *testing.T) {
	for name, guard := range map[string]func(app) error{
		"table": func(a app) error { return sqlgate.GuardTable(a.Context(), a.db, a.config(), "counter") },
		"template": func(a app) error {
			a.exec(`ALTER TABLE counter ADD name text DEFAULT 'invoices'`)
			return sqlgate.GuardGroups(a.Context(), a.db, a.schema, "counter", "{name}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, other := newApp(t), newApp(t)
			a.must(guard(a))
			a.must(guard(other))
			gate := a.goGate(a.db, "invoices")
			both := fmt.Sprintf(`%s; UPDATE %s.counter SET n = n + 1 WHERE id = 1`, increment, other.schema)
			run := func(text string) func() error {
				return func() error { return execAll(t.Context(), a.db, text) }
			}
			writes := map[string]func() error{
				"holdfast_fence": run(a.fence(token(33)) + "; " + both),
				"holdfast_carry": run(a.carry(token(33)) + "; " + both),
				"two carries":    run(a.fence(token(33)) + "; " + other.carry(token(33)) + "; " + increment),
				"Do": func() error {
					return gate.Do(t.Context(), token(33), nil, func(ctx context.Context, tx *sql.Tx) error { return execAll(ctx, tx, both) })
				},
			}
			for _, write := range writes {
				a.must(write())
			}
			other.exec(other.arm(token(34)))
			for _, write := range writes {
				a.wantText(write(), "ZHF15")
			}
			a.wantCounter(4)
			other.wantCounter(3)
		})
	}
}
