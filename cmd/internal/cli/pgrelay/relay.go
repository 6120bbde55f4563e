package pgrelay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"holdfast/internal/sleep"
)

const (
	loopback = "127.0.0.1"
	// loginTimeout limits a program's login at the relay, and then the relay's at the database.
	loginTimeout = 20 * time.Second
	// maxLogins limits the connections that have not sent a password. More wait to be accepted.
	maxLogins = 128
	// maxReports limits the distinct problems that a relay logs.
	maxReports = 10
	// closeWait is how long Close waits for the database to end the sessions.
	closeWait = time.Second
)

// Config configures a relay.
type Config struct {
	Target *Target
	// Secret is the password that the program gets in place of the real one.
	Secret string
	// Join prepares each session before the program can use it.
	Join func(ctx context.Context, conn *pgconn.PgConn) error
	// Report receives the reasons for refused connections, which a program may hide. It must not block.
	Report func(problem string)

	loginTimeout time.Duration // 0: the default
}

// A Relay serves one run of one command.
type Relay struct {
	config   Config
	listener net.Listener
	abort    context.CancelFunc // closes every connection
	running  sync.WaitGroup
	used     atomic.Bool

	mu       sync.Mutex
	sessions map[cancelKey]*pgconn.HijackedConn
	reported map[string]bool
}

type cancelKey struct {
	pid    uint32
	secret string
}

// Start listens on a free loopback port. The caller must call Close.
func Start(c Config) (*Relay, error) {
	listener, err := net.Listen("tcp4", loopback+":0")
	if err != nil {
		return nil, fmt.Errorf("start the relay: %w", err)
	}
	c.loginTimeout = cmp.Or(c.loginTimeout, loginTimeout)
	ctx, abort := context.WithCancel(context.Background())
	r := &Relay{config: c, listener: listener, abort: abort, sessions: map[cancelKey]*pgconn.HijackedConn{}, reported: map[string]bool{}}
	r.running.Go(func() { r.accept(ctx) })
	return r, nil
}

// Environ returns env with the target's variable pointing at the relay.
func (r *Relay) Environ(env []string) []string {
	return r.config.Target.environ(env, strconv.Itoa(r.listener.Addr().(*net.TCPAddr).Port), r.config.Secret)
}

// Used reports whether the relay has accepted a login.
func (r *Relay) Used() bool { return r.used.Load() }

// Close closes every connection, and returns the number of sessions that had not ended. They
// stay joined. It does not cancel their statements, because one may be a concurrent index build.
func (r *Relay) Close() (unfinished int) {
	r.listener.Close()
	done := make(chan struct{})
	go func() {
		r.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(closeWait):
	}
	r.mu.Lock()
	unfinished = len(r.sessions)
	r.mu.Unlock()
	r.abort()
	<-done
	return unfinished
}

func (r *Relay) accept(ctx context.Context) {
	logins := make(chan struct{}, maxLogins)
	for {
		conn, err := r.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of descriptors, for example
			r.report(err.Error())
			sleep.For(ctx, 100*time.Millisecond)
			continue
		}
		logins <- struct{}{}
		r.running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			_ = conn.SetDeadline(time.Now().Add(r.config.loginTimeout)) // fails only if conn is closed
			l, err := readLogin(conn, !r.config.Target.declinedTLS.Load())
			<-logins
			switch {
			case errors.Is(err, errHandshake):
				r.report(errHandshake.Error())
			case err != nil: // a port probe, or a program that has no password
			case l.cancel != nil:
				r.forwardCancel(ctx, l.cancel)
				l.conn.Close() // over TLS, libpq expects an orderly end
			default:
				_ = conn.SetDeadline(time.Time{})
				r.serve(ctx, l)
			}
		})
	}
}

// serve runs one session until the database ends it.
func (r *Relay) serve(ctx context.Context, l login) {
	defer l.conn.Close()
	session, notices, err := r.open(ctx, l)
	if err != nil {
		response := errorResponse(err)
		if ctx.Err() == nil {
			r.report("refused a connection: " + response.Message)
		}
		_ = send(l.conn, response)
		return
	}
	defer session.Conn.Close()
	defer context.AfterFunc(ctx, func() { transport(session.Conn).Close() })()

	key := cancelKey{session.PID, string(session.SecretKey)}
	r.mu.Lock()
	r.sessions[key] = session
	r.mu.Unlock()
	if send(l.conn, greeting(session, notices)...) == nil {
		copyBoth(l.conn, session.Conn)
	}
	r.mu.Lock()
	delete(r.sessions, key)
	r.mu.Unlock()
}

// open logs in to the database and joins the session. It also returns the notices of the login.
func (r *Relay) open(ctx context.Context, l login) (*pgconn.HijackedConn, []*pgconn.Notice, error) {
	config, err := r.config.Target.authorize(l, r.config.Secret, func() bool { return fromOwnUser(l.conn) })
	if err != nil {
		return nil, nil, err
	}
	r.used.Store(true)
	var notices []*pgconn.Notice
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices = append(notices, n) }
	conn, err := connect(ctx, config)
	if err != nil {
		return nil, nil, err
	}
	atLogin := notices
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	defer conn.Close(ctx) // does nothing after Hijack
	if err := r.config.Join(ctx, conn); err != nil {
		return nil, nil, err
	}
	if err := conn.SyncConn(ctx); err != nil {
		return nil, nil, err
	}
	session, err := conn.Hijack()
	return session, atLogin, err
}

// connect logs in, with a time limit for each of the address's hosts.
func connect(ctx context.Context, config *pgconn.Config) (*pgconn.PgConn, error) {
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, loginTimeout)
	return pgconn.ConnectConfig(ctx, config)
}

// forwardCancel passes on a cancel request for one of this relay's sessions.
func (r *Relay) forwardCancel(ctx context.Context, request *pgproto3.CancelRequest) {
	r.mu.Lock()
	session := r.sessions[cancelKey{request.ProcessID, string(request.SecretKey)}]
	r.mu.Unlock()
	if session == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	// The request goes over a new connection. The session supplies only its address and key.
	details := *session
	conn, err := pgconn.Construct(&details)
	if err == nil {
		err = conn.CancelRequest(ctx)
	}
	if err != nil {
		r.report("cancel a statement: " + err.Error())
	}
}

func (r *Relay) report(problem string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.reported[problem] && len(r.reported) < maxReports {
		r.reported[problem] = true
		r.config.Report(problem)
	}
}
