package pgrelay

import (
	"cmp"
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"holdfast/cmd/internal/cli/sockets"
	"holdfast/internal/input/pgaddr"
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
	// Lost returns why the lock is lost, or nil. It decides about sessions in a maintenance
	// database, which has no gate to join.
	Lost func() error
	// Pooled says that a proxy may give a session to another client afterwards.
	Pooled bool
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
	sessions map[*pgconn.HijackedConn]bool
	reported map[string]bool
}

// Start listens on a free loopback port. The caller must call Close.
func Start(c Config) (*Relay, error) {
	listener, err := net.Listen("tcp4", loopback+":0")
	if err != nil {
		return nil, fmt.Errorf("start the relay: %w", err)
	}
	c.loginTimeout = cmp.Or(c.loginTimeout, loginTimeout)
	ctx, abort := context.WithCancel(context.Background())
	r := &Relay{config: c, listener: listener, abort: abort, sessions: map[*pgconn.HijackedConn]bool{}, reported: map[string]bool{}}
	r.running.Go(func() { r.accept(ctx) })
	return r, nil
}

// Environ returns env with the target's variable pointing at the relay.
func (r *Relay) Environ(env []string) []string {
	return r.config.Target.environ(env, strconv.Itoa(r.listener.Addr().(*net.TCPAddr).Port), r.config.Secret)
}

// Used reports whether the relay has accepted a login to the fenced database.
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
			l, err := readLogin(conn, !r.config.Target.declinedTLS)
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
	defer context.AfterFunc(ctx, func() { pgaddr.Transport(session.Conn).Close() })()

	r.mu.Lock()
	r.sessions[session] = true
	r.mu.Unlock()
	if send(l.conn, greeting(session, notices)...) == nil {
		copyBoth(l.conn, session.Conn, r.config.Pooled)
	}
	r.mu.Lock()
	delete(r.sessions, session)
	r.mu.Unlock()
}

// open logs in to the database and joins the session. It also returns the notices of the login.
func (r *Relay) open(ctx context.Context, l login) (*pgconn.HijackedConn, []*pgconn.Notice, error) {
	config, err := r.config.Target.authorize(l, r.config.Secret, func() bool { return sockets.FromOwnUser(l.conn) })
	if err != nil {
		return nil, nil, err
	}
	fenced := config.Database == r.config.Target.config.Database
	if fenced {
		r.used.Store(true)
	}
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
	if fenced {
		err = r.config.Join(ctx, conn)
	} else {
		err = r.config.Lost()
	}
	if err != nil {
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

// Session returns the open session with a process ID, or nil.
func (r *Relay) Session(pid uint32) *pgconn.HijackedConn {
	r.mu.Lock()
	defer r.mu.Unlock()
	for session := range r.sessions {
		if session.PID == pid {
			return session
		}
	}
	return nil
}

// forwardCancel passes on a cancel request for one of this relay's sessions.
func (r *Relay) forwardCancel(ctx context.Context, request *pgproto3.CancelRequest) {
	session := r.Session(request.ProcessID)
	if session == nil || subtle.ConstantTimeCompare(session.SecretKey, request.SecretKey) != 1 {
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
