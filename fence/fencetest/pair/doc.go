// Package pair tests a gate with real processes that are stopped at random
// moments: two writers whose tokens overlap in time, as after every lease that
// was lost without its holder knowing.
//
//	func TestPair(t *testing.T) {
//		pair.Run(t, pair.Harness{New: newDatabase, Open: openGate, Bare: openBare, Ledger: readLedger})
//	}
//
// The test binary runs itself again as each of the writers, in the test that
// called [Run]. The parent hands out tokens 33, 34, 35 … in turn, and stops the
// holder (SIGSTOP) before it gives the next token to another; the one that
// wakes up goes on writing with its old token. Afterwards the ledger is read
// back from the resource itself: no write may stand below one with a higher
// token, none may be lost, doubled, or there though it was refused. Then the
// same is done past the gate, and must be seen to corrupt: otherwise the test
// could not fail.
//
// HOLDFAST_SOAK=1 does it four times, each time with a fresh resource. The package
// needs a system with SIGSTOP. Start reading at [Harness], then run.go.
package pair
