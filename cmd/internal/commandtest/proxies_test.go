//go:build integration && linux

package commandtest

import (
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"holdfast/internal/testkit/testwait"
)

func TestSessionPooler(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.setenv("DATABASE_URL=postgres://app@" + postgres.SessionPooler(t, s.name) + "/" + s.name)
	const joinedSessions = "SELECT count(*) FROM holdfast.holdfast_join_session JOIN pg_stat_activity USING (pid) WHERE started = backend_start"
	for _, script := range []string{
		psql + "-c SELECT", query + "-c SELECT &" + query + "-c SELECT; wait $!", psql + "-c BEGIN -c 'INSERT INTO item VALUES (1)'",
		query + `-c SELECT -c '\! kill -KILL $PPID' || true`, query + "-c BEGIN -c 'SELECT 1/0' || true", node,
	} {
		s.fenced(script, "--trust-proxy").lacks(0, "outlived")
		testwait.Until(t, "the end of the sessions", func() bool { return s.query(joinedSessions) == "0" })
	}
	s.want("SELECT count(*) FROM item", "0")

	// The session of a killed run returns to the pool, where its successor gets it.
	killed := s.fenced(psql+`-c '\echo token '"$HOLDFAST_TOKEN_NUMBER" -c '\! sleep 3600'`, "--trust-proxy")
	number, err := killed.AwaitOutput(regexp.MustCompile(`token \d+`))
	check(t, err)
	killed.Kill()
	s.start(binary, "lock", "revoke", s.name, "--now", "--token", strings.Fields(number)[1]).expect(0)
	s.fenced(psql+joined, "--trust-proxy").expect(0, "joined")
}

// A proxy stands for a provider's. It keeps a session for each client, on the server's Unix socket.
type proxy struct {
	// key rewrites the body of BackendKeyData, or returns nil to leave the message out.
	key func(body []byte) []byte

	mu      sync.Mutex
	clients []*net.TCPConn
	sent    strings.Builder // by all clients
}

func (p *proxy) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sent.Write(data)
}

func (p *proxy) start(s *shop, parameters string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(s.t, err)
	s.t.Cleanup(func() { listener.Close() })
	s.setenv(fmt.Sprintf("DATABASE_URL=postgres://%s@%s/%[1]s?sslmode=disable%[3]s", s.name, listener.Addr(), parameters))
	config, err := pgconn.ParseConfig(postgres.DSN(s.name))
	check(s.t, err)
	_, socket := pgconn.NetworkAddress(config.Host, config.Port)
	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("unix", socket)
		if err != nil {
			return
		}
		defer server.Close()
		defer context.AfterFunc(s.t.Context(), func() { server.Close() })()
		go func() {
			_, _ = io.Copy(io.MultiWriter(server, p), client)
			server.Close()
		}()
		for header := make([]byte, 5); header[0] != 'Z'; {
			if _, err := io.ReadFull(server, header); err != nil {
				return
			}
			body := make([]byte, int(header[3])<<8+int(header[4])-4)
			_, _ = io.ReadFull(server, body)
			if header[0] == 'K' {
				if body = p.key(body); body == nil {
					continue
				}
			}
			_, _ = client.Write(append(header, body...))
		}
		_, _ = io.Copy(client, server)
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			p.mu.Lock()
			p.clients = append(p.clients, client.(*net.TCPConn))
			p.mu.Unlock()
			go serve(client)
		}
	}()
}

// silence makes the kernel drop every packet of the present connections, as a failed host would.
func (p *proxy) silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.clients {
		if raw, err := client.SyscallConn(); err == nil {
			drop := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &drop) })
		}
	}
}

func TestProvidersProxies(t *testing.T) {
	for name, key := range map[string]func([]byte) []byte{
		"Neon invents process IDs": func(body []byte) []byte { body[0] ^= 0x40; return body },
		"RDS Proxy sends no key":   func([]byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, p := newShop(t), &proxy{key: key}
			p.start(s, "")
			s.sh(psql + "-c SELECT").expect(0)
			s.fenced("exit 9").expect(1, "--trust-proxy", "Neon", "RDS Proxy")
			s.fenced(query+"-c 'SELECT pg_sleep(0.2)' &"+query+joined+"; wait $!", "--trust-proxy").expect(0, "joined")
			p.mu.Lock()
			defer p.mu.Unlock()
			if sent := p.sent.String(); strings.Count(sent, "SET holdfast.pinned") != strings.Count(sent, `CALL "holdfast".holdfast_join(`) {
				t.Error("a session was joined that RDS Proxy would not have pinned")
			}
		})
	}
}

func TestSilentDatabase(t *testing.T) {
	for name, parameters := range map[string]string{
		"keepalives": "&keepalives_idle=1&keepalives_interval=1&keepalives_count=2", "timeout": "&tcp_user_timeout=2000",
	} {
		for _, fenced := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "-", fenced), func(t *testing.T) {
				t.Parallel()
				s, p := newShop(t), &proxy{key: func(body []byte) []byte { return body }}
				p.start(s, parameters)
				script, start := psql+`-c 'SELECT pg_sleep(3600)'`, s.sh
				if name == "timeout" { // it concerns only data that is not acknowledged
					script = `{ echo 'SELECT pg_sleep(0);';` + awaitFile("go") + `echo 'SELECT;'; } | ` + query
				}
				if fenced {
					start = func(script string) command { return s.fenced(script) }
				}
				c := start(script)
				s.awaitSession("query LIKE 'SELECT pg_sleep%'")
				p.silence()
				s.signal("go")
				// Go's own keepalives would take longer than this wait.
				c.expect(2, "server")
			})
		}
	}
}
