package mysqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"holdfast/cmd/internal/cli/relay"
	"holdfast/fence"
)

// A recorder keeps a relay's records in the gate, over a control connection. While the gate's
// tables are locked or replaced, connections get no record. The next holder then completes the
// records from the [idList], or waits until they are complete. If the control connection ends
// first, it waits for the statements that were running then, unless a [promise] shows that no record is missing.
//
// Methods that take a context are called under mu, through do or ifConnected.
type recorder struct {
	config       *mysql.Config
	database     string // of the gate
	gate         string // the same name, quoted
	token        fence.Token
	isSuperseded atomic.Bool // the gate has refused a new control connection as stale

	mu       sync.Mutex
	control  *sql.Conn // nil while it is lost
	socket   *greetedConn
	started  string          // the start of the server to which the IDs belong
	open     map[uint32]bool // the connections that are not known to be gone
	closed   []uint32        // those that ended while the tables were locked, at most maxClosed
	obstacle error           // why the records are incomplete
	lockedAt time.Time       // when catchUp last found the tables locked
	list     idList
	promise  promise
}

func (r *recorder) exec(ctx context.Context, statement string) error {
	_, err := r.control.ExecContext(ctx, statement)
	return err
}

// call calls a procedure with the lock, the token, and further numbers or Booleans.
func (r *recorder) call(ctx context.Context, procedure string, more ...any) error {
	arguments := fmt.Sprintf("x'%x', x'%x'", r.token.Lock, r.token.String())
	for _, argument := range more {
		arguments += fmt.Sprint(", ", argument)
	}
	return r.exec(ctx, fmt.Sprintf("CALL %s.%s(%s)", r.gate, procedure, arguments))
}

func (r *recorder) withMutex(work func(context.Context) error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), relay.LoginTimeout)
	defer cancel()
	return work(ctx)
}

// do calls work, after it has restored the control connection if necessary.
func (r *recorder) do(work func(context.Context) error) error {
	return r.withMutex(func(ctx context.Context) error {
		if r.control == nil || r.ping(ctx) != nil {
			if err := r.reconnect(ctx); err != nil {
				return err
			}
		}
		return work(ctx)
	})
}

// ifConnected is like do, but does not reconnect, so that a silent server delays only the first of many calls.
func (r *recorder) ifConnected(work func(context.Context) error) error {
	return r.withMutex(func(ctx context.Context) error {
		if r.control == nil {
			return errDisconnected
		}
		return work(ctx)
	})
}

// ping also fails on a former primary, which may still answer after a failover.
func (r *recorder) ping(ctx context.Context) error {
	return r.control.QueryRowContext(ctx, "SELECT 1 FROM DUAL WHERE CONCAT(@@read_only) IN ('0', 'OFF')").Scan(new(int))
}

// reconnect opens a control connection, and completes the records.
func (r *recorder) reconnect(ctx context.Context) error {
	r.disconnect()
	control, socket, err := connect(ctx, r.config)
	if err != nil {
		return err
	}
	r.control = control
	err = r.join(ctx, socket)
	if err != nil {
		r.disconnect()
	}
	if isStale(err) {
		r.isSuperseded.Store(true)
	}
	return err
}

func (r *recorder) join(ctx context.Context, socket *greetedConn) error {
	if err := r.exec(ctx, "SET lock_wait_timeout = 1, innodb_lock_wait_timeout = 1"); err != nil {
		return err
	}
	if err := r.call(ctx, "holdfast_join"); err != nil {
		return err
	}
	var started string
	if err := r.control.QueryRowContext(ctx, "SELECT @holdfast_started").Scan(&started); err != nil {
		return err
	}
	// Only now, so that r.socket always belongs to r.started.
	former := r.socket
	r.socket = socket
	if started == r.started {
		_ = r.dismiss(ctx, former.id) // it may still hold its named locks
	} else {
		// After a restart, other clients have these IDs.
		r.started, r.open, r.closed = started, map[uint32]bool{}, nil
	}
	r.obstacle = r.recordAll(ctx)
	if r.obstacle != nil {
		return r.obstacle
	}
	return r.exec(ctx, relayKeySQL)
}

func (r *recorder) disconnect() {
	if r.control != nil {
		r.control.Close()
		r.control = nil
		r.list = idList{}
	}
}
