package remote

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/testwait"
)

// A follower that names the leader is left at once: nothing has gone away. A
// server that closes the line has, and so has one that was left after a while.
func TestOutageIsNoMoveToTheLeader(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	accepted := make(chan net.Conn, 8)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	var out strings.Builder // o.mu is held
	o := &OutageReporter{W: &out}
	says := func(text string) func() bool {
		return func() bool {
			o.mu.Lock()
			defer o.mu.Unlock()
			return strings.Contains(out.String(), text)
		}
	}
	open := func() (mine, theirs net.Conn) {
		t.Helper()
		c, err := o.Dial(context.Background(), "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c, <-accepted
	}
	mine, _ := open()
	mine.(*trackedConn).since = time.Now() // however long this test was kept waiting
	mine.Close()
	mine, theirs := open()
	if out.String() != "" {
		t.Errorf("after a move to the leader it says %q", out.String())
	}
	theirs.Close()
	if _, err := mine.Read(make([]byte, 1)); err == nil {
		t.Fatal("the line stands")
	}
	if !says("went away; trying again")() {
		t.Errorf("after an end by the server it says %q", out.String())
	}
	// While nobody leads, the other servers are asked in turn. That is no end
	// of the outage, and no new one.
	told := out.String()
	for range 3 {
		mine, _ = open()
		mine.(*trackedConn).since = time.Now()
		mine.Close()
		mine.(*trackedConn).reportRecovery() // however long this test was kept waiting
	}
	if out.String() != told {
		t.Errorf("while servers without a leader are asked, it says %q", out.String())
	}
	mine, _ = open()
	testwait.Until(t, "it says that a line stands again", says("connected to "+ln.Addr().String()+" again"))
	out.Reset()
	mine.(*trackedConn).since = time.Now().Add(-redirectWindow)
	mine.Close()
	if !says("went away")() {
		t.Errorf("after a silent server was left it says %q", out.String())
	}
}
