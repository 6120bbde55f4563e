package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/driver"
	"holdfast/wire/holdfastv1"
)

const (
	// rotationCheck is how often the client looks for new credentials, and
	// rotationRetry how often it offers ones that the service has not accepted.
	rotationCheck = 2 * time.Second
	rotationRetry = 10 * time.Second
)

var errRotated = errors.New("the client's credentials have changed")

// credentials identify the client on one connection, for as long as it lasts.
type credentials struct{ token, certificate string }

func credentialsOf(config *tls.Config, token string) credentials {
	c := credentials{token: token}
	if config != nil && len(config.Certificates) > 0 && len(config.Certificates[0].Certificate) > 0 {
		c.certificate = string(config.Certificates[0].Certificate[0])
	}
	return c
}

// rotation is the state of a link whose credentials can change.
type rotation struct {
	enabled bool

	mu         sync.Mutex // held during a trial, so that concurrent denials share one
	rejected   credentials
	rejectedAt time.Time
}

// followRotation moves the link to new credentials until it is closed.
func (l *link) followRotation() {
	for {
		select {
		case <-time.After(rotationCheck):
		case <-l.ctx.Done():
			return
		}
		if st, err := l.stream(l.ctx, nil); err == nil {
			l.rotate(l.ctx, st, time.Now().Add(-rotationRetry))
		}
	}
}

// rotate leaves st if the client has newer credentials that its server accepts, and
// reports whether the next stream will have them. The sessions move as after any
// reconnect. Credentials that were rejected after since are not tried again.
func (l *link) rotate(ctx context.Context, st *stream, since time.Time) bool {
	r := &l.rotation
	if !r.enabled {
		return false
	}
	config, token := l.tls(), l.token()
	next := credentialsOf(config, token)
	if next == st.conn.credentials {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case st.ctx.Err() != nil:
		return true
	case next == r.rejected && r.rejectedAt.After(since):
		return false
	}
	err := l.tryCredentials(ctx, st, config, token)
	switch {
	case err == nil:
		l.leave(st, errRotated, "")
	case st.ctx.Err() == nil && ctx.Err() == nil:
		if next != r.rejected || r.rejectedAt.IsZero() {
			go l.log.Warn("the service does not accept the new credentials; the connection keeps the old ones", "error", err)
		}
		r.rejected, r.rejectedAt = next, time.Now()
	}
	return st.ctx.Err() != nil
}

// tryCredentials uses a connection of its own, so that a file that was replaced too
// early, or by a wrong one, does not cost the connection that works.
func (l *link) tryCredentials(ctx context.Context, st *stream, config *tls.Config, token string) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer context.AfterFunc(st.ctx, cancel)()
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return l.dial(ctx, network, st.conn.resolved)
	}
	c, err := dialConn(ctx, st.conn.addr, dial, config, token)
	if err != nil {
		return err
	}
	defer c.close()
	who, err := c.rpc.(clients).WhoAmI(ctx, connect.NewRequest(&holdfastv1.WhoAmIRequest{}))
	if err == nil && who.Msg.GetEnforced() && who.Msg.GetIdentity() == "" {
		return errors.New(who.Msg.GetCredential())
	}
	return nil // an older server has no policy to ask
}

// denied settles a call of the stream that was refused with e, unless newer credentials
// take it to the next stream. link.mu is held.
func (l *link) denied(st *stream, c *call, e *driver.Error) {
	at := time.Now()
	st.tasks.Go(func() {
		if !l.rotate(st.ctx, st, at) {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.mu.cur == st { // else the call is sent again anyway
				delete(l.mu.opens, c)
				c.settle(answer{err: e})
			}
		}
	})
}
