package relay

import (
	"fmt"
	"strings"

	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/supervise"
)

// FailForGuards fails a command after which tables lack their guards. It does not install them
// again, because the command may have meant to remove one, or changed the columns that it reads.
func (w *BypassWatch) FailForGuards(end *supervise.Result, tables []string) {
	if len(tables) == 0 {
		return
	}
	w.Warn(fmt.Sprintf("these tables have lost their guards during the run, and accept unfenced writes: %s; guard them again with 'holdfast gate sql install --table'",
		strings.Join(tables, ", ")))
	if end.Code == 0 {
		end.Code = exit.Failure
	}
}
