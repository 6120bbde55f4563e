package cluster

import (
	"context"
	"errors"
	"io"
	"time"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/engine/cluster/internal/mux"
	"holdfast/wire"
	"holdfast/wire/holdfastv1"
)

// BackupOptions are the settings of [Client.Backup].
type BackupOptions struct {
	// Stale backs up the applied state of the first server that responds, without
	// confirming leadership. The backup may lack acknowledged changes.
	Stale bool
	// By names the operator in the audit log.
	By string
}

// Backup writes the service's entire state to w, in the format read by 'holdfast
// backup verify' and 'holdfast restore'. It is an operator call. After an error the
// output is unusable, which the trailing checksum detects. ctx limits the whole
// transfer; finding a server is subject to the client's usual call timeout.
func (c *Client) Backup(ctx context.Context, w io.Writer, o BackupOptions) error {
	search, cancel := context.WithTimeout(ctx, defaultDeadline)
	defer cancel()
	var (
		not  *mux.Stream
		last *driver.Error
	)
	for {
		st, err := c.mux.Stream(search, not)
		if err != nil {
			e := wire.FromError(err)
			if last != nil {
				e.Err = last
			}
			return withSentinel(e)
		}
		began, err := copyBackup(ctx, st, w, o)
		if err == nil {
			return nil
		}
		e := wire.FromError(err)
		var local *writeError
		switch {
		case errors.As(err, &local):
			return local.err
		case ctx.Err() != nil:
			return ctx.Err()
		case !began && e.Kind == driver.Denied && c.mux.Rotate(search, st, time.Now()):
		case began || e.Kind != driver.Unavailable || search.Err() != nil:
			return withSentinel(e)
		}
		// Nothing came: another server may lead, or have a line.
		c.mux.Unavailable(st, e)
		not, last = st, e
	}
}

var errLeft = errors.New("connection closed before the call started")

// writeError is an error of the caller's own writer.
type writeError struct{ err error }

func (e *writeError) Error() string { return e.err.Error() }

// copyBackup copies one stream; began reports whether anything was written.
func copyBackup(ctx context.Context, st *mux.Stream, w io.Writer, o BackupOptions) (began bool, err error) {
	end, ok := st.Conn.Begin()
	if !ok {
		return false, &driver.Error{Kind: driver.Unavailable, Outcome: driver.No, Err: errLeft}
	}
	defer end()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := st.Conn.RPC.Backup(ctx, connect.NewRequest(&holdfastv1.BackupRequest{Stale: o.Stale, By: o.By, MaxVersion: backupVersion}))
	if err != nil {
		return false, err
	}
	defer func() { _ = s.Close() }()
	for s.Receive() {
		began = true
		if _, err := w.Write(s.Msg().GetData()); err != nil {
			return true, &writeError{err}
		}
	}
	return began, s.Err()
}

// backupVersion is the newest cluster version that this release can decode.
const backupVersion = 6
