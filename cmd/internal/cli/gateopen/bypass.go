package gateopen

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"holdfast/cmd/internal/cli/remote"
	"holdfast/fence"
	"holdfast/gate/filegate"
	"holdfast/gate/s3gate"
)

// Watch notes the state of a file or an S3 object whose gate is armed with t. The returned
// function must be called once, and reports whether something has changed the resource
// without passing the gate. It can miss a change, and reports none for other kinds of gate.
func (n Named) Watch(t fence.Token) (bypassed func(context.Context) bool) {
	switch g := n.Gate.(type) {
	case *filegate.Gate:
		return watchFile(n.place)
	case *s3gate.Gate:
		return func(ctx context.Context) bool {
			// A direct write removes the marks, or brings back those of an older copy.
			s, err := g.Show(ctx)
			return errors.Is(err, fence.ErrRecord) || err == nil && s.Mark(t.Domain, t.Slot).Number < t.Number
		}
	}
	return func(context.Context) bool { return false }
}

// watchFile relies on what the gates of all releases do: they never write to the file, but
// rename a finished one out of the state directory, which sets that directory's time.
// A removal leaves no such trace, so it is not reported.
func watchFile(path string) func(context.Context) bool {
	state := stateDirectory(path)
	before, stateBefore := stat(path), stat(state)
	pin, unreadable := os.Open(path) // keeps the inode's number from being used again
	return func(context.Context) bool {
		if unreadable == nil {
			defer pin.Close()
			if old, err := pin.Stat(); err == nil && os.SameFile(old, before) && !sameVersion(old, before) {
				return true
			}
		}
		now, stateNow := stat(path), stat(state)
		if now == nil || sameVersion(now, before) {
			return false
		}
		return stateNow == nil || sameVersion(stateNow, stateBefore) || now.ModTime().After(stateNow.ModTime())
	}
}

// stat returns nil for a missing file.
func stat(path string) fs.FileInfo {
	info, _ := os.Stat(path)
	return info
}

func sameVersion(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// LacksGuard reports whether the gate is in PostgreSQL or MySQL, and no guarded table can be
// seen there. Arming it then stops only programs that use the gate themselves.
func (n Named) LacksGuard(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, remote.CallTimeout)
	defer cancel()
	var has bool
	if g, ok := n.Gate.(PostgresGate); ok {
		return g.Database.DB.QueryRowContext(ctx, `SELECT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'holdfast_guard')`).Scan(&has) == nil && !has
	}
	if n.Name != "mysql" && n.Name != "mariadb" {
		return false
	}
	db, _, err := connectMySQL(ctx, n.place, false)
	if err != nil {
		return false
	}
	defer db.Close()
	return db.QueryRowContext(ctx, `SELECT COUNT(*) > 0 FROM information_schema.TRIGGERS WHERE event_object_schema = DATABASE() AND LOCATE('holdfast_guard_', trigger_name) = 1`).Scan(&has) == nil && !has
}
