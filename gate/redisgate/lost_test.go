//go:build integration

package redisgate_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/fence"
	"holdfast/gate/redisgate"
	"holdfast/internal/testkit/redistest"

	"github.com/redis/go-redis/v9"
)

// A line stands between clients and a server. A request that has the word INCR
// in it can meet a fate: it is passed on or not, and the client, which never sees
// the answer, is cut off before or after that.
type line struct {
	server *redistest.Server
	addr   string
	meet   atomic.Pointer[fate] // nil: all is well
}

type fate func(pass, cut func())

func newLine(t *testing.T, server *redistest.Server) *line {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	l := &line{server: server, addr: listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go l.carry(client)
		}
	}()
	return l
}

func (l *line) carry(client net.Conn) {
	defer client.Close()
	up, err := net.Dial("tcp", l.server.Addr)
	if err != nil {
		return
	}
	defer up.Close()
	var cut atomic.Bool
	answered := make(chan struct{}, 1)
	go func() {
		answer := make([]byte, 1<<16)
		for {
			n, err := up.Read(answer)
			if err != nil {
				return
			}
			if cut.Load() {
				answered <- struct{}{}
				return
			}
			if _, err := client.Write(answer[:n]); err != nil {
				return
			}
		}
	}()
	request := make([]byte, 1<<16)
	for {
		n, err := client.Read(request)
		if err != nil {
			return
		}
		if meet := l.meet.Load(); meet != nil && bytes.Contains(request[:n], []byte("INCR")) {
			cut.Store(true)
			(*meet)(func() {
				if _, err := up.Write(request[:n]); err == nil {
					<-answered
				}
			}, func() { client.Close() })
			return
		}
		if _, err := io.Copy(up, bytes.NewReader(request[:n])); err != nil {
			return
		}
	}
}

// next is the fate of the next request, and of none after it.
func (l *line) next(f fate) {
	once := fate(func(pass, cut func()) {
		l.meet.Store(nil)
		f(pass, cut)
	})
	l.meet.Store(&once)
}

var incr = redisgate.Command{"INCR", "n"}

// lossy returns a gate behind a line that loses things, armed with token 5, and a
// client that is not.
func lossy(t *testing.T, bound time.Duration) (*redisgate.Gate, *line, *redis.Client) {
	t.Helper()
	s := redistest.Start(t)
	l := newLine(t, s)
	g := openFor(t, connect(t, l.addr, 0), bound)
	if err := do(t, g, 5, incr); err != nil {
		t.Fatal(err)
	}
	return g, l, connect(t, s.Addr, 0)
}

// An answer that is lost is asked for again, and the commands run once.
func TestLostAnswer(t *testing.T) {
	g, l, direct := lossy(t, time.Minute)
	l.next(func(pass, _ func()) { pass() })
	if err := do(t, g, 5, incr); err != nil {
		t.Errorf("the answer was lost: Do got %v", err)
	}
	wantValue(t, direct, "n", "2")
	l.next(func(_, _ func()) {})
	if err := do(t, g, 5, incr); err != nil {
		t.Errorf("the request was lost: Do got %v", err)
	}
	wantValue(t, direct, "n", "3")
	l.next(func(pass, _ func()) { pass() })
	if err := do(t, g, 5, incr, redisgate.Command{"LPUSH", "n", "x"}); !errors.Is(err, redisgate.ErrPartial) {
		t.Errorf("the answer that a command failed was lost: Do got %v; want ErrPartial", err)
	}
	wantValue(t, direct, "n", "4")
}

// A newer token arms before the answer is asked for again: nobody can say any
// more whether the commands ran, and they never will.
func TestLostAnswerAndNewerToken(t *testing.T) {
	g, l, direct := lossy(t, time.Minute)
	newer := open(t, direct)
	for _, c := range []struct {
		token uint64
		ran   bool
		n     string
	}{{5, true, "2"}, {6, false, "2"}} {
		if err := g.Arm(t.Context(), token(c.token)); err != nil {
			t.Fatal(err)
		}
		l.next(func(pass, _ func()) {
			if c.ran {
				pass()
			}
			if err := newer.Arm(t.Context(), token(c.token+1)); err != nil {
				t.Error(err)
			}
		})
		if err := do(t, g, c.token, incr); !errors.Is(err, redisgate.ErrOutcomeUnknown) {
			t.Errorf("token %d, written %v: Do got %v; want ErrOutcomeUnknown", c.token, c.ran, err)
		}
		wantValue(t, direct, "n", c.n)
	}
}

// A request that is held up on its way arrives after it was sent again, and
// finds that it has run: also when the gate has forgotten its outcome.
func TestLateRequest(t *testing.T) {
	const forgetful = 250 // more outcomes than the record keeps
	g, l, direct := lossy(t, time.Minute)
	for i, between := range []int{0, forgetful} {
		release, passed := make(chan struct{}), make(chan struct{})
		l.next(func(pass, cut func()) {
			defer close(passed)
			cut()
			<-release
			pass()
		})
		if err := do(t, g, 5, incr); err != nil {
			t.Errorf("the request was held up: Do got %v", err)
		}
		for range between {
			if err := do(t, g, 5, redisgate.Command{"SET", "k", "v"}); err != nil {
				t.Fatal(err)
			}
		}
		close(release)
		<-passed
		wantValue(t, direct, "n", strconv.Itoa(2+i))
	}
	if n := direct.HLen(t.Context(), redisgate.DefaultKey("invoices")+":done").Val(); n == 0 || n > 100 {
		t.Errorf("the gate keeps %d outcomes, want 1–100", n)
	}
}

// A server that does not answer holds nobody up for longer than the bound, and
// what is still under way is told as such.
func TestSilentServer(t *testing.T) {
	t.Parallel()
	g, l, direct := lossy(t, 2*time.Second)
	silent := fate(func(_, _ func()) {})
	l.meet.Store(&silent)
	if err := do(t, g, 5, incr); !errors.Is(err, redisgate.ErrOutcomeUnknown) {
		t.Errorf("Do got %v; want ErrOutcomeUnknown", err)
	}
	wantValue(t, direct, "n", "1")
	l.server.Stop()
	if err := g.Arm(t.Context(), token(6)); !errors.Is(err, fence.ErrUndrained) {
		t.Errorf("without a server Arm got %v; want fence.ErrUndrained", err)
	}
	if err := do(t, g, 5, incr); !errors.Is(err, fence.ErrUndrained) && !errors.Is(err, redisgate.ErrOutcomeUnknown) {
		t.Errorf("without a server Do got %v; want fence.ErrUndrained, or ErrOutcomeUnknown", err)
	}
}

// An error in reply to a repeated step says nothing about the first attempt.
func TestLostAnswerThenError(t *testing.T) {
	for name, command := range map[string][]any{
		"the right is withdrawn": {"ACL", "SETUSER", "default", "-evalsha"},
		"the record is damaged":  {"HDEL", redisgate.DefaultKey("invoices"), "version"},
	} {
		g, l, direct := lossy(t, time.Minute)
		l.next(func(pass, _ func()) {
			pass()
			if err := direct.Do(t.Context(), command...).Err(); err != nil {
				t.Error(err)
			}
		})
		if err := do(t, g, 5, incr); !errors.Is(err, redisgate.ErrOutcomeUnknown) {
			t.Errorf("%s: Do got %v; want ErrOutcomeUnknown", name, err)
		}
		wantValue(t, direct, "n", "2")
	}
}

// Redis rolls nothing back, so a script that cannot record its outcome must fail
// before it runs the commands.
func TestScriptFailsBeforeItWrites(t *testing.T) {
	g, _, direct := lossy(t, time.Minute)
	say(t, direct, "ACL", "SETUSER", "default", "-hset")
	if err := do(t, g, 5, incr); err == nil {
		t.Error("Do succeeded without the right to record its outcome")
	}
	wantValue(t, direct, "n", "1")
}
