package mysqlfence

import (
	"fmt"
	"testing"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/relay"
)

func TestErrorsAreClassifiedByTheirCodes(t *testing.T) {
	server := func(number uint16, state, message string) error {
		return fmt.Errorf("admit: %w", &mysql.MySQLError{Number: number, SQLState: [5]byte([]byte(state)), Message: message})
	}
	for _, c := range []struct {
		err    error
		answer relay.Answer
		locked bool
	}{
		{nil, relay.Recorded, false},
		{server(1644, "ZHF01", "reworded"), relay.Stale, false},
		{server(1644, "ZHF15", "reworded"), relay.Stale, false},
		{server(1049, "42000", "Unknown database 'stale tokens'"), relay.Unavailable, false},
		{server(1205, "HY000", ""), relay.Unavailable, true},
		{server(1213, "40001", ""), relay.Unavailable, true},
		{server(1205, "55P03", ""), relay.Unavailable, false},
		{mysql.ErrInvalidConn, relay.Failed, false},
	} {
		if answerOf(c.err) != c.answer || isLocked(c.err) != c.locked {
			t.Errorf("%v: got answer %d and locked %t", c.err, answerOf(c.err), isLocked(c.err))
		}
	}
}
