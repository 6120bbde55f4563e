package auth

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync"
)

// overflowUID stands for every user that a user namespace does not map.
const overflowUID = "65534"

// IsStranger reports whether the caller has come from another machine, to a port that admits anyone.
func (c Caller) IsStranger() bool {
	return c.ForwardedStranger || (c.anyone && !c.onOwnMachine())
}

// onOwnMachine reports whether the caller uses loopback, or has the address that it called.
func (c Caller) onOwnMachine() bool {
	if isLoopback(c.Addr) {
		return true
	}
	if c.Local == nil {
		return false
	}
	own, _, err := net.SplitHostPort(c.Local.String())
	return err == nil && own == c.Host()
}

// A Connection remembers the local user of a caller, who is the same for as long as it is open.
type Connection struct {
	mu   sync.Mutex // held during a lookup, so that concurrent calls share it
	user localUser
}

// A localUser is zero if it is unknown.
type localUser struct{ uid, name string }

type connectionKey struct{}

// WithConnection returns the context for the calls of a new connection.
func WithConnection(ctx context.Context) context.Context {
	return context.WithValue(ctx, connectionKey{}, new(Connection))
}

// ConnectionOf returns the connection of a call's context, or nil.
func ConnectionOf(ctx context.Context) *Connection {
	c, _ := ctx.Value(connectionKey{}).(*Connection)
	return c
}

// checkLocalUser returns an error unless a loopback caller could read the server's data anyway.
func (a *Authenticator) checkLocalUser(c Caller) error {
	if a.cfg.PeerUID == nil {
		return nil
	}
	u := a.localUser(c)
	if u.uid == "0" || u.uid == strconv.Itoa(os.Geteuid()) {
		return nil
	}
	return fmt.Errorf("%s is not an operator: only root and the server's user are; use sudo, or start the server with --operator-token-file",
		cmp.Or(u.name, "an unknown local user"))
}

// LocalUser returns the name of the user of a direct caller on this machine, or "".
func (a *Authenticator) LocalUser(c Caller) string { return a.localUser(c).name }

func (a *Authenticator) localUser(c Caller) localUser {
	// A proxy's calls can share a connection with its own, so this comes before the remembered user.
	if a.cfg.PeerUID == nil || c.Local == nil || c.Proxy != "" || !isLoopback(c.Addr) {
		return localUser{}
	}
	conn := c.Connection
	if conn == nil {
		return a.lookUpUser(c)
	}
	conn.mu.Lock()
	defer conn.mu.Unlock()
	if conn.user.uid == "" { // a lookup can fail for a moment, as when no file can be opened
		conn.user = a.lookUpUser(c)
	}
	return conn.user
}

func (a *Authenticator) lookUpUser(c Caller) localUser {
	uid := a.cfg.PeerUID(c.Local, c.Addr)
	if uid == "" || (uid == overflowUID && !mapsAllUsers()) {
		return localUser{}
	}
	return localUser{uid, userName(uid)}
}

func mapsAllUsers() bool {
	mapping, err := os.ReadFile("/proc/self/uid_map")
	return err != nil || strings.Contains(string(mapping), "4294967295") // a kernel without the file has no namespaces
}

func userName(uid string) string {
	if u, err := user.LookupId(uid); err == nil {
		return u.Username
	}
	return "user " + uid
}
