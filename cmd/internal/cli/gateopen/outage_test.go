package gateopen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"

	"holdfast/fence"
)

func TestMarkOutage(t *testing.T) {
	const away, standby, final = "away", "standby", "final"
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"a stopped server":        {&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, away},
		"a refused certificate":   {&net.OpError{Op: "remote error", Err: errors.New("tls: bad certificate")}, final},
		"a silent server":         {context.DeadlineExceeded, away},
		"an earlier holder":       {errors.Join(fence.ErrUndrained, context.DeadlineExceeded), final},
		"a broken connection":     {mysql.ErrInvalidConn, away},
		"a full server":           {&mysql.MySQLError{Number: 1040}, away},
		"a user at its limit":     {&mysql.MySQLError{Number: 1226}, away},
		"a read-only server":      {&mysql.MySQLError{Number: 1290}, standby},
		"a wrong password":        {&mysql.MySQLError{Number: 1045}, final},
		"a database that is gone": {&mysql.MySQLError{Number: 1049}, final},
	} {
		marked, got := MarkOutage(fmt.Errorf("opening the gate: %w", c.err)), final
		if outage, ok := errors.AsType[*Outage](marked); ok && outage.IsStandby {
			got = standby
		} else if ok {
			got = away
		}
		if got != c.want || !errors.Is(marked, c.err) {
			t.Errorf("%s: got %s (%v), want %s", name, got, marked, c.want)
		}
	}
}
