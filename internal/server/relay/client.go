package relay

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	queuedRequests = 256
	// checkEvery is how often a link checks that its member answers and still leads.
	checkEvery = 250 * time.Millisecond
	// quietTimeout ends a link on which nothing arrives, not even pings. It leaves a
	// lease of a few seconds time for another attempt. A slow dial extends it.
	quietTimeout = 1250 * time.Millisecond
)

// Client sends calls to the leader. It is safe for concurrent use.
type Client struct {
	ctx    context.Context
	dial   func(ctx context.Context, member uint64) (net.Conn, error)
	leader func() uint64

	mu    sync.Mutex
	links map[uint64]*clientLink
}

// NewClient returns a client that works until ctx ends. leader returns the current
// leader, or 0 if there is none; calls to a replaced leader are abandoned. dial
// must limit its own time.
func NewClient(ctx context.Context, dial func(ctx context.Context, member uint64) (net.Conn, error), leader func() uint64) *Client {
	return &Client{ctx: ctx, dial: dial, leader: leader, links: map[uint64]*clientLink{}}
}

type clientLink struct {
	*link
	dialed chan struct{} // closed after the dial, also if it failed

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan []byte // nil after the link has ended
	silent  time.Duration          // how long calls have waited without any response
}

// Call sends a request to a member and waits for the response.
func (c *Client) Call(ctx context.Context, member uint64, r Request) Response {
	payload, err := r.encode()
	if err != nil {
		return Response{Err: err}
	}
	l := c.linkTo(member)
	id, answer := l.register()
	if !l.send(ctx, frame{id, func(b []byte) []byte { return append(b, payload...) }}) {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.pending, id)
		return Response{Err: ErrNoLeader}
	}
	select {
	case response, ok := <-answer:
		if ok {
			return decodeResponse(response)
		}
	case <-ctx.Done(): // it stays pending, so that a dead link is noticed
	}
	return Response{Err: ErrUnknownOutcome}
}

// send queues a frame. It reports false if the frame will never be sent.
func (l *clientLink) send(ctx context.Context, f frame) bool {
	select {
	case <-l.dialed:
	case <-ctx.Done():
	}
	if l.ctx.Err() != nil || ctx.Err() != nil {
		return false
	}
	select {
	case l.out <- f:
		return true
	case <-l.ctx.Done():
	case <-ctx.Done():
	}
	return false
}

func (l *clientLink) register() (id uint64, answer chan []byte) {
	answer = make(chan []byte, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastID++; l.pending != nil {
		l.pending[l.lastID] = answer
	}
	return l.lastID, answer
}

func (c *Client) linkTo(member uint64) *clientLink {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.links[member]
	if l == nil || l.ctx.Err() != nil || l.isRetired() {
		l = &clientLink{link: newLink(c.ctx, queuedRequests), dialed: make(chan struct{}), pending: map[uint64]chan []byte{}}
		c.links[member] = l
		go c.connect(l, member)
		go c.monitor(l, member)
	}
	return l
}

// isRetired reports whether the peer port is about to close the link's connection. Calls in
// progress still get their responses.
func (l *clientLink) isRetired() bool {
	select {
	case <-l.dialed:
		conn, ok := l.input.conn.(interface{ Retired() bool })
		return ok && conn.Retired()
	default:
		return false
	}
}

func (c *Client) connect(l *clientLink, member uint64) {
	defer close(l.dialed)
	conn, err := c.dial(l.ctx, member)
	if err != nil {
		l.end()
		return
	}
	l.start(conn)
	go l.receive()
}

func (l *clientLink) receive() {
	defer l.end()
	for {
		id, payload, err := l.read(maxResponseBytes)
		if err != nil {
			return
		}
		if id == pingID {
			continue
		}
		l.mu.Lock()
		answer := l.pending[id]
		delete(l.pending, id)
		l.silent = 0
		l.mu.Unlock()
		if answer != nil {
			answer <- payload
		}
	}
}

func (l *clientLink) end() {
	l.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, answer := range l.pending {
		close(answer)
	}
	l.pending = nil
}

// monitor closes a link that is silent, or whose member was replaced as leader. It
// waits for a second check, because a leader that handed over still answers.
func (c *Client) monitor(l *clientLink, member uint64) {
	defer l.close()
	tick := time.Tick(checkEvery)
	// Counting checks keeps a pause of this process from looking like silence.
	steps, quiet, limit := uint64(1), time.Duration(0), quietTimeout
	for replaced, silent := 0, false; replaced < 2 && !silent && quiet < limit; {
		select {
		case <-l.ctx.Done():
			return
		case <-tick:
		}
		select {
		case <-l.dialed:
			if quiet += checkEvery; l.input.steps.Load() > steps {
				steps, quiet = l.input.steps.Load(), 0
			}
			l.ping()
		default:
			limit += checkEvery
		}
		if leader := c.leader(); leader == member {
			replaced = 0
		} else if leader != 0 {
			replaced++
		}
		l.mu.Lock()
		if len(l.pending) > 0 {
			l.silent += checkEvery
		}
		silent = l.silent >= silenceTimeout
		l.mu.Unlock()
	}
}
