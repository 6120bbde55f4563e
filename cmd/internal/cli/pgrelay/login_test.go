package pgrelay

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"holdfast/cmd/internal/cli/sockets"
	"holdfast/internal/testkit/testwait"
)

// A recording is a connection that delivers fixed input.
type recording struct {
	net.Conn
	input *bytes.Reader
}

func (r recording) Read(p []byte) (int, error)  { return r.input.Read(p) }
func (r recording) Write(p []byte) (int, error) { return len(p), nil }

func encode(t testing.TB, messages ...pgproto3.FrontendMessage) (data []byte) {
	for _, m := range messages {
		var err error
		if data, err = m.Encode(data); err != nil {
			t.Fatal(err)
		}
	}
	return data
}

func startup(user, database string) *pgproto3.StartupMessage {
	return &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": user, "database": database}}
}

func TestLoginLeavesTheFirstQuery(t *testing.T) {
	query := &pgproto3.Query{String: "SELECT 1"}
	input := bytes.NewReader(encode(t, &pgproto3.GSSEncRequest{}, startup("u", "shop"), &pgproto3.PasswordMessage{Password: "S"}, query))
	l, err := readLogin(recording{input: input}, true)
	if err != nil || l.password != "S" || input.Len() != len(encode(t, query)) {
		t.Errorf("got %+v, %v, with %d bytes left", l, err, input.Len())
	}
}

func TestLoginLimits(t *testing.T) {
	for name, c := range map[string]struct {
		input   []byte
		timeout time.Duration
	}{
		"silence":         {nil, time.Millisecond},
		"unfinished TLS":  {encode(t, &pgproto3.SSLRequest{}), 50 * time.Millisecond},
		"no password":     {encode(t, startup("u", "shop")), 50 * time.Millisecond},
		"long startup":    {[]byte{0, 1, 0, 0}, time.Hour},
		"long password":   {append(encode(t, startup("u", "shop")), 'p', 0, 2, 0, 0), time.Hour},
		"repeated":        {encode(t, &pgproto3.GSSEncRequest{}, &pgproto3.GSSEncRequest{}), time.Hour},
		"unknown session": {encode(t, &pgproto3.CancelRequest{ProcessID: 1, SecretKey: []byte("abcd")}), time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			relay, err := Start(Config{Target: new(Target), Report: func(string) {}, loginTimeout: c.timeout})
			if err != nil {
				t.Fatal(err)
			}
			defer relay.Close()
			conn, err := net.Dial("tcp", "127.0.0.1:"+relay.listener.Port())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(testwait.Timeout))
			_, _ = conn.Write(c.input) // the relay may have closed already
			if _, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) || relay.Used() {
				t.Errorf("the relay kept the connection: %v", err)
			}
		})
	}
}

func TestAuthorize(t *testing.T) {
	const withPassword, without = "postgres://u:p@db/shop", "postgres://u@db/shop"
	for _, c := range []struct {
		url, user, password string
		ownUser, want       bool
	}{
		{withPassword, "u", "S", false, true},
		{withPassword, "u", "p", true, true},
		{withPassword, "u", "p", false, false},
		{withPassword, "u", "", false, false},
		{withPassword, "admin", "S", false, false},
		{withPassword, "admin", "S", true, true},
		{withPassword + "?host=/run", "u", "S", false, !sockets.Known},
		{without, "u", "S", false, !sockets.Known},
		{without, "u", "S", true, true},
		{without, "u", "", false, false},
	} {
		l := login{startup: startup(c.user, "shop"), password: c.password}
		_, err := lookup(t, "URL", "URL="+c.url).authorize(l, "S", func() bool { return c.ownUser })
		if (err == nil) != c.want {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func FuzzLogin(f *testing.F) {
	f.Add(encode(f, &pgproto3.GSSEncRequest{}, startup("u", "shop"), &pgproto3.PasswordMessage{Password: "S"}))
	f.Add(encode(f, &pgproto3.SSLRequest{}, startup("u", "shop")))
	f.Add(encode(f, startup("u", "shop"), &pgproto3.Bind{Parameters: [][]byte{{1}}}))
	f.Add(encode(f, startup("u", "shop"), &pgproto3.FunctionCall{Arguments: [][]byte{{1}}}))
	f.Add(encode(f, &pgproto3.CancelRequest{ProcessID: 1, SecretKey: []byte("abcd")}))
	f.Fuzz(func(t *testing.T, data []byte) {
		l, err := readLogin(recording{input: bytes.NewReader(data)}, true)
		if err == nil && ((l.cancel == nil) == (l.startup == nil) || !bytes.Contains(data, []byte(l.password))) {
			t.Errorf("accepted %+v", l)
		}
	})
}
