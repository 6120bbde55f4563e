package mysqlfence

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"holdfast/cmd/internal/cli/relay"
	"holdfast/cmd/internal/cli/sockets"
	"holdfast/cmd/internal/cli/supervise"
	"holdfast/fence"
	"holdfast/internal/sleep"
)

// A run serves one start of the command. It is also the command's lease, which a bypass ends.
type run struct {
	*Database
	relay.BypassWatch
	grant    supervise.Lease
	listener relay.Listener
	used     bool   // guarded by the recorder
	firstID  uint32 // the command's connections have higher IDs, in this start of the server
	started  string
}

// Deadline implements supervise.Lease.
func (r *run) Deadline() time.Duration { return r.grant.Deadline() }

// isHeld also reads the clock, because after a pause the context may not be canceled yet.
func (r *run) isHeld() bool { return r.grant.Context().Err() == nil && r.Deadline() > 0 }

// Serve points c at a relay. Call finish when the command has ended.
func (d *Database) Serve(c *supervise.Command, _ fence.Token, _ string) (finish func(*supervise.Result), err error) {
	r := &run{Database: d, grant: c.Lease, firstID: d.recorder.socket.id, started: d.recorder.started}
	r.BypassWatch = relay.BypassWatch{Variable: d.Variable, Warn: d.Report, Leads: r.leads, Find: r.findSession, End: r.endSession}
	if err := r.listener.Start(r.handle, d.Report); err != nil {
		return nil, err
	}
	c.Env, c.Lease = d.environ(c.Env, r.listener.Port()), r
	stop := r.Start(r.grant.Context(), func(ctx context.Context) {
		for sleep.For(ctx, time.Second) && r.isHeld() {
			_ = r.recorder.do(nil) // the next connection reports a lasting error
		}
	})
	return func(end *supervise.Result) {
		stop()
		r.listener.Close(nil)
		r.Conclude(end, r.used || !r.isHeld()) // a paused relay may have missed a connection
		if r.isHeld() {                        // otherwise the next holder ends the connections, and repairs the gate
			if err := r.recorder.do(r.leave); err != nil {
				r.Report("cannot leave the gate: " + err.Error())
			}
		}
		d.Close()
	}, nil
}

// leave repairs a gate that the command has replaced. Doing that earlier could cut off a restore.
func (r *run) leave(ctx context.Context) error {
	rec := &r.recorder
	if rec.recordAll(ctx); isStale(rec.obstacle) {
		return rec.obstacle
	} else if rec.obstacle != nil && !mustWait(rec.obstacle) {
		r.Report("the command has removed or replaced the gate; arming it again")
		if _, err := r.armGate(ctx, rec.token, true); err != nil {
			return err
		}
		rec.recordAll(ctx)
	}
	for id := range rec.open {
		if err := rec.dismiss(ctx, id); err != nil {
			r.Report(fmt.Sprintf("connection %d outlived the command, and is left to the next holder: %v", id, err))
		}
	}
	_ = rec.dismiss(ctx, rec.socket.id) // or the next holder does
	return nil
}

// handle gives the program no greeting, so that it can send nothing, before its connection is recorded.
func (r *run) handle(ctx context.Context, program net.Conn, admitted func()) {
	database, started, err := r.open(ctx, program)
	admitted()
	if err != nil {
		r.listener.Report("refused a connection: " + err.Error())
		if _, isNetwork := errors.AsType[*net.OpError](err); !isNetwork { // drivers retry a lost connection
			text := "\xff\x51\x04holdfast: " + err.Error() // error 1105
			_, _ = program.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...))
		}
		return
	}
	defer r.recorder.end(started, database.id)
	defer database.Close()
	defer context.AfterFunc(ctx, func() { database.Close() })()
	go func() {
		// MySQL limits the wait for the first packet, but not for the TLS handshake that it requests,
		// and the next holder may not kill a login. So that request waits for the handshake's first byte.
		const tlsRequestHeader, tlsRequestSize = "\x20\x00\x00\x01", 36
		in := bufio.NewReader(program)
		if header, _ := in.Peek(len(tlsRequestHeader)); string(header) == tlsRequestHeader {
			_, _ = in.Peek(tlsRequestSize + 1) // Copy meets any error again
		}
		relay.Copy(database, in)
		_ = database.Conn.(*net.TCPConn).CloseWrite() // the other direction notices a broken connection
	}()
	relay.Copy(program, database)
	program.Close()
}

// open connects to the server of the control connection, and records the connection.
func (r *run) open(ctx context.Context, program net.Conn) (database *greetedConn, started string, err error) {
	// The server checks passwords, but a firewall may let only this user reach it.
	if sockets.Known && !sockets.FromOwnUser(program) && !sockets.FromDescendant(program) {
		return nil, "", errors.New("it has closed already, or belongs neither to the command nor to the operating system user that runs holdfast")
	}
	rec := &r.recorder
	err = rec.do(func(bounded context.Context) error {
		r.used, started = true, rec.started
		if database, err = dial(ctx, rec.socket.RemoteAddr().String()); err != nil || database.id == 0 {
			return err // or the program gets the server's refusal
		}
		// If the server has restarted since the greeting, the control connection fails here.
		if rec.obstacle == nil {
			rec.obstacle = rec.call(bounded, "holdfast_admit", fmt.Sprintf(", %d, TRUE", database.id))
		}
		// A refusal would leave a restore half done, so only the lease decides about a locked or replaced gate.
		if err = rec.obstacle; err != nil && r.isHeld() && !isStale(err) {
			_, err = rec.control.ExecContext(bounded, "DO RELEASE_LOCK(@holdfast_complete)")
		}
		if err != nil {
			return errors.Join(err, database.Close())
		}
		rec.open[database.id] = true
		return nil
	})
	return database, started, err
}
