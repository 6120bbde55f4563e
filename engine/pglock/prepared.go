package pglock

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/internal/base/pgsetup"
)

// usesBeforePreparing spares a short-lived program the round trip.
const usesBeforePreparing = 5

// A statementUse is what a connection remembers about a statement.
type statementUse struct {
	directUses int    // those that a pooler has not passed on
	name       string // empty until it is prepared
}

// execute runs a statement that ends with [commitColumns]. It prepares one that a direct connection runs often.
func execute(ctx context.Context, conn *pgconn.PgConn, statement string, args []any) (result, error) {
	values := make([][]byte, len(args))
	for i, arg := range args {
		values[i] = fmt.Append([]byte{}, arg) // a nil slice is NULL
	}
	use, _ := conn.CustomData()[statement].(*statementUse)
	if use == nil {
		use = &statementUse{}
		conn.CustomData()[statement] = use
	}
	if use.name == "" && use.directUses >= usesBeforePreparing {
		name := "holdfast_" + newID()
		if _, err := conn.Prepare(ctx, name, statement, nil); err != nil {
			return nil, err
		}
		use.name = name
	}

	if use.name != "" {
		reply := conn.ExecPrepared(ctx, use.name, values, nil, nil).Read()
		if pgsetup.SQLState(reply.Err) != unknownStatement {
			return answerOf(reply)
		}
		*use = statementUse{} // the pool's owner has discarded it
	}
	reply := conn.ExecParams(ctx, statement, values, nil, nil, nil).Read()
	// A pooler invents the ID of the server's process.
	if reply.Err == nil && string(reply.Rows[0][2]) == strconv.Itoa(int(conn.PID())) {
		use.directUses++
	}
	return answerOf(reply)
}

func answerOf(reply *pgconn.Result) (result, error) {
	if reply.Err != nil || len(reply.Rows[0][0]) == 0 {
		return nil, reply.Err
	}
	return reply.Rows[0][0], nil
}
