//go:build integration

package sqlgate_test

import (
	"fmt"
	"strings"
	"testing"
)

// If it were admitted, it could lock the successor's rows, and no arming would end it.
func TestTransactionThatBeginsDuringAShortArmingIsRefused(t *testing.T) {
	a := newApp(t)
	successor := a.connect(`BEGIN`, require(fmt.Sprintf(`holdfast_guard_try_arm('%s', NULL)`, token(34))))
	finish := a.connect(`BEGIN`).start(a.fence(token(33)), "advisory")
	successor.run(`COMMIT`)
	if err := finish(); err == nil || !strings.Contains(err.Error(), "ZHF15") {
		t.Errorf("got %v, want ZHF15", err)
	}
}

func TestShortArmingKeepsANewerIntent(t *testing.T) {
	a := newApp(t)
	s := a.connect(fmt.Sprintf(`SELECT holdfast_guard_announce('%s')`, token(35)), a.arm(token(34)))
	s.run(`BEGIN`).fails("ZHF15", a.fence(token(34)))
}
