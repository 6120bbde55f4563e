package main

import (
	"context"
	"errors"
	"fmt"

	"holdfast/gate/sqlgate"
)

// bulkRows is how many rows a bulk update changes.
var bulkRows = 50_000

// openBulk updates every row of two equal tables, one of them in a fenced transaction.
func openBulk(template bool) func(context.Context, *environment) (pair, error) {
	return func(ctx context.Context, env *environment) (pair, error) {
		db, _, err := startPostgres(ctx, env)
		if err != nil {
			return pair{}, err
		}
		run := func(text string) func(context.Context) error {
			return func(ctx context.Context) error {
				_, err := db.ExecContext(ctx, text)
				return err
			}
		}
		fenced := fmt.Sprintf(`SELECT holdfast.holdfast_fence('{%s}');`, held)
		p := pair{
			plain:   run(`UPDATE plain SET amount = amount + 1`),
			guarded: run(fenced + `UPDATE fenced SET amount = amount + 1;` + fenced),
			slow:    true,
		}
		create := fmt.Sprintf(`CREATE TABLE plain (id int PRIMARY KEY, owner text, amount int); CREATE TABLE fenced (LIKE plain INCLUDING ALL);
INSERT INTO plain SELECT id, '%s', 0 FROM generate_series(1, %d) AS id; INSERT INTO fenced TABLE plain`, lock, bulkRows)
		err = errors.Join(run(create)(ctx), sqlgate.Install(ctx, db, sqlgate.Config{}), run(fmt.Sprintf(`CALL holdfast.holdfast_arm('%s')`, held))(ctx))
		if err == nil && template {
			err = sqlgate.GuardGroups(ctx, db, "", "fenced", "{owner}")
		}
		return p, err
	}
}
