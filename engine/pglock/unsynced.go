package pglock

import (
	"sync"

	"github.com/jackc/pgx/v5"
)

// unsynced has the sessions that have released a grant since their last keepalive began. A plain release
// does not wait for the disk, so a crash can bring its grant back. The next keepalive finds that grant,
// and the only sign of a crash may be that the pool has opened another connection.
type unsynced struct {
	mu       sync.Mutex
	sessions map[*session]struct{}
}

func (u *unsynced) add(s *session) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.sessions == nil {
		u.sessions = make(map[*session]struct{})
	}
	u.sessions[s] = struct{}{}
}

func (u *unsynced) remove(s *session) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.sessions, s)
}

// noteConnection makes the sessions renew at once if the engine has not used a connection before.
func (u *unsynced) noteConnection(conn *pgx.Conn, engineID string) {
	marks := conn.PgConn().CustomData()
	if marks[engineID] != nil {
		return
	}
	marks[engineID] = true

	u.mu.Lock()
	sessions := u.sessions
	u.sessions = nil
	u.mu.Unlock()
	for s := range sessions {
		if s.renewNow != nil {
			s.renewNow()
		}
	}
}

// OnNewLeader implements [driver.Prompter]. A new connection is the nearest thing to a new leader.
func (s *session) OnNewLeader(renewNow func()) { s.renewNow = renewNow }
