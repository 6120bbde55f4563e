package pgfence

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast"
	"holdfast/cmd/internal/cli/exit"
	"holdfast/cmd/internal/cli/pgrelay"
	"holdfast/cmd/internal/cli/remote"
	"holdfast/cmd/internal/cli/sockets"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/internal/pgsetup"
)

// A run serves one start of the command. It is also the command's lease, which a bypass ends
// and a claim extends.
type run struct {
	*Database
	token fence.Token
	relay *pgrelay.Relay

	grant      supervise.Lease
	lease      context.Context
	stop       context.CancelCauseFunc
	extendedTo atomic.Pointer[time.Time]

	rearming sync.Mutex
	warned   sync.Once
	unsure   map[string]string // by inode, the owners of direct connections to an unknown database
}

// Context implements supervise.Lease.
func (r *run) Context() context.Context { return r.lease }

// Deadline implements supervise.Lease.
func (r *run) Deadline() time.Duration {
	return max(r.grant.Deadline(), time.Until(*r.extendedTo.Load()))
}

// lost returns why the command may no longer act, or nil.
func (r *run) lost() error {
	if r.lease.Err() == nil && r.Deadline() <= 0 {
		return holdfast.ErrLost // after a pause, the context may not be canceled yet
	}
	return context.Cause(r.lease)
}

// Serve points c at a relay, whose password is secret. Call finish when the command has ended.
func (d *Database) Serve(c *supervise.Command, token fence.Token, secret string) (finish func(*supervise.Result), err error) {
	r := &run{Database: d, token: token, grant: c.Lease, unsure: map[string]string{}}
	r.extendedTo.Store(new(time.Time))
	extends := d.claim != nil && !c.Service // a service campaigns again instead
	if extends {
		r.lease, r.stop = context.WithCancelCause(context.Background())
	} else {
		r.lease, r.stop = context.WithCancelCause(r.grant.Context())
	}
	r.relay, err = pgrelay.Start(pgrelay.Config{Target: d.Target, Secret: secret, Report: d.Report, Join: r.admit, Lost: r.lost, Pooled: d.TrustProxy})
	if err != nil {
		return nil, err
	}
	c.Env, c.Lease = r.relay.Environ(c.Env), r
	ctx, cancel := context.WithCancel(context.Background())
	var watchers sync.WaitGroup
	watchers.Go(func() { sockets.Watch(ctx, r.judge) })
	if extends {
		watchers.Go(func() { r.extendOverRestore(ctx) })
	}
	return func(end *supervise.Result) {
		cancel()
		watchers.Wait()
		r.finish(end)
	}, nil
}

func (r *run) finish(end *supervise.Result) {
	defer r.claim.close()
	defer r.stop(nil)
	unfinished := r.relay.Close()
	if r.relay.Used() {
		r.restoreGate()
	}
	if unfinished > 0 {
		r.Report(r.endSessions())
	}
	switch cause := context.Cause(r.lease); {
	case errors.Is(end.Lost, errBypassed): // the supervisor has printed it
		end.Lost, end.Code = nil, exit.Failure
	case errors.Is(cause, errBypassed):
		r.Report(cause.Error())
		end.Code = exit.Failure
	case len(r.unsure) > 0:
		r.Report("warning: " + slices.Min(slices.Collect(maps.Values(r.unsure))) + " connected to the server past the relay, to an unknown database; if that is this one, it was not fenced")
	case end.Err == nil && !r.relay.Used():
		r.Report("nothing connected through the relay, so the command was not fenced; it must read the database's address from this variable")
	}
}

// admit joins a session to the token. If the command has replaced the gate, a refusal would
// leave a restore half done, so the session is then served for as long as the lease is good.
func (r *run) admit(ctx context.Context, conn *pgconn.PgConn) error {
	err := r.join(ctx, conn, r.token)
	if err == nil || isStale(err) {
		return err
	}
	found := conn.ExecParams(ctx, gateObjects, [][]byte{[]byte(r.db.Schema)}, nil, nil, nil).Read()
	if found.Err != nil || r.lost() != nil {
		return err
	}
	objects := string(found.Rows[0][0])
	if objects == r.objects && pgsetup.SQLState(err) != stateUnarmed {
		return err
	}
	r.warnOfReplacement()
	// Repairing now would create objects that the restore is about to create.
	if len(strings.Fields(objects)) < len(strings.Fields(r.objects)) {
		return nil
	}
	r.rearming.Lock()
	defer r.rearming.Unlock()
	gate, err := r.db.OpenGate(ctx, r.Gate)
	if err == nil {
		err = errors.Join(r.rearm(ctx, gate, r.token), r.join(ctx, conn, r.token))
	}
	if isStale(err) {
		return err
	}
	return r.lost()
}

func isStale(err error) bool {
	_, stale := errors.AsType[*fence.StaleError](err)
	return stale
}

func (r *run) warnOfReplacement() {
	r.warned.Do(func() {
		r.Report("the command has removed or replaced the gate, so a takeover cannot end its sessions until the gate is armed again")
	})
}

// restoreGate repairs and arms a gate that the command has replaced.
func (r *run) restoreGate() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*remote.CallTimeout)
	defer cancel()
	var objects string
	if r.lost() != nil || r.query(ctx, gateObjects, []any{r.db.Schema}, &objects) != nil || objects == r.objects {
		return // the next holder repairs it, if necessary
	}
	r.warnOfReplacement()
	gate, err := r.repair(ctx)
	if err == nil {
		err = r.rearm(ctx, gate, r.token)
	}
	if err != nil {
		r.Report("cannot repair the gate: " + err.Error())
	}
	if r.GrantGone = r.claim.replaced(ctx); r.GrantGone {
		// The dump may have the grant under which it was made. The engine repairs the rest.
		_, _ = r.db.DB.ExecContext(ctx, `DELETE FROM `+grants+` WHERE lock = $1 AND since < $2`, r.token.Lock, r.claim.since)
	}
}

// endSessions ends what the command left running in the database, and describes the result.
func (r *run) endSessions() string {
	const outlived = "a database session outlived the command, and "
	const left = outlived + "is left to the next holder"
	if r.token.Mode == fence.Shared {
		return left // other holders have joined the same token
	}
	ctx, cancel := context.WithTimeout(context.Background(), remote.CallTimeout)
	defer cancel()
	err := r.gate.Evict(ctx, r.token, nil)
	if blocked, ok := errors.AsType[*fence.UndrainedError](err); ok {
		return left + ": " + blocked.By
	}
	if err != nil {
		return left + ": " + err.Error()
	}
	return outlived + "was ended"
}
