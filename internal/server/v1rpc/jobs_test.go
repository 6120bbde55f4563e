package v1rpc

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"holdfast/internal/state/core"
	"holdfast/internal/testkit/testwait"
	pb "holdfast/internal/wire/holdfastv1"
	"holdfast/internal/wire/sessionconn"
)

// A confirmation was a unary call with a confirmed read, so a job took 327 allocations. The count
// runs from the lines that arrive to those that are sent, and includes the test's own few.
func TestJobAllocationBudget(t *testing.T) {
	const callers, budget = 64, 120
	s, node := startService(t)
	testwait.Until(t, "the newest version", func() bool { return node.Status().Version == core.NewestVersion() })
	c := newTestClient(t, s)
	var input bytes.Buffer
	lines, output := sessionconn.NewLineReader(&input), sessionconn.NewLineWriter(io.Discard)
	// exchange has each caller send a frame, of which rest writes what follows the session.
	exchange := func(kind string, rest func(caller int), each func(*pb.ServerFrame)) {
		for i := range callers {
			fmt.Fprintf(&input, `{"id":"%d","%s":{"session":{"id":"%d"},`, i+1, kind, c.session.Id)
			rest(i)
			input.WriteString("}}\n")
		}
		for input.Len() > 0 {
			if err := c.receive(&lineConn{reader: lines}); err != nil {
				t.Fatal(err)
			}
		}
		c.Flush()
		for left := callers; left > 0; {
			frames, _ := c.out.take()
			for _, f := range frames {
				if left--; f.GetError() != nil {
					t.Fatal(f)
				}
				each(f)
			}
			if err := output.Send(&pb.SessionResponse{Frames: frames}); err != nil {
				t.Fatal(err)
			}
		}
	}
	var round int
	var tokens [callers]string
	var numbers [callers]uint64
	n := testing.AllocsPerRun(200, func() { // long enough for runs to be archived
		round++
		exchange("acquire", func(i int) {
			const rest = `"request":{"lane":%d,"n":"%d"},"lock":"job%d","onceFor":"key%d","confirmRun":true`
			fmt.Fprintf(&input, rest, i, round, i, round)
		}, func(f *pb.ServerFrame) {
			g := f.GetAcquire().GetGrant()
			tokens[f.Id-1], numbers[f.Id-1] = g.GetToken(), g.GetNumber()
		})
		exchange("confirmRun", func(i int) { fmt.Fprintf(&input, `"token":%q`, tokens[i]) }, func(*pb.ServerFrame) {})
		exchange("release", func(i int) { fmt.Fprintf(&input, `"grant":"%d"`, numbers[i]) }, func(*pb.ServerFrame) {})
	}) / callers
	if t.Logf("%.1f allocations per job", n); n > budget {
		t.Errorf("the budget is %d", budget)
	}
}
