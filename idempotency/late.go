package idempotency

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Echo writes a handler's error after its middleware has returned, and still to the writer that the
// middleware gave it. A handler's silence is therefore an empty 200 only if nothing follows, and
// nothing tells a middleware when the framework has finished. The end of the request's context comes
// closest, but a caller that leaves ends it early, and so does a timeout middleware as it returns.
//
// A retry must never get a part of a response, or a 200 in place of an error. So a late response is
// stored as soon as it is evidently whole, and otherwise once the request has ended and nothing was
// written for quietTime. Until then, its key has no response.
const quietTime = 3 * time.Second

// A lateState says what the table has of a late response.
type lateState uint8

const (
	unwanted lateState = iota // nothing will be stored; the caller alone gets the response
	pending                   // the key has no response yet
	stored                    // any further write replaces what was stored
)

// A lateResponse passes on and stores what is written after a handler that gave no answer.
type lateResponse struct {
	m       *middleware
	ctx     context.Context // never ends
	id      key
	request string
	caller  http.ResponseWriter

	mu           sync.Mutex
	state        lateState
	answer       answer        // so far
	storedStatus int           // valid in the state stored
	quiet        *time.Timer   // nil until the request has ended
	arrived      chan struct{} // not nil while it is in middleware.arriving
}

// A rowName identifies a key among all requests.
type rowName struct{ owner, name string }

// expect is called when the handler has returned in silence. It stores an empty 200 with the header,
// unless a response follows.
func (l *lateResponse) expect(request context.Context, header http.Header) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = pending
	l.answer = answer{status: http.StatusOK, header: header}
	switch {
	case !isInsideEcho():
		l.store()
	case request.Done() == nil:
		l.quiet = time.AfterFunc(quietTime, l.settle)
	default:
		context.AfterFunc(request, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.state == pending {
				l.quiet = time.AfterFunc(quietTime, l.settle)
			}
		})
	}
}

// isInsideEcho reports whether Echo has called this goroutine's middleware, and so will continue after
// it. The type of the writer cannot tell, because other middleware may have wrapped it.
func isInsideEcho() bool {
	var callers [256]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if strings.HasPrefix(frame.Function, "github.com/labstack/echo") {
			return true
		}
		if !more {
			return false
		}
	}
}

func (l *lateResponse) settle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state == pending {
		l.store()
	}
}

func (l *lateResponse) writeHeader(status int, header http.Header) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answer = answer{status: status, header: header}
	l.update()
	maps.Copy(l.caller.Header(), header)
	l.caller.WriteHeader(status)
}

func (l *lateResponse) write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answer.body = append(l.answer.body, p...)
	l.update()
	_, _ = l.caller.Write(p) // the rest must be written for the retries, even if the caller has left
	return len(p), nil
}

// The remaining methods are called with l.mu held.

// update brings the table up to date, before the caller gets what was written.
func (l *lateResponse) update() {
	switch {
	case l.state == unwanted:
	case isRetryable(l.answer.status, l.answer.header):
		l.forget()
	case l.state == stored || l.answer.isWhole():
		l.store()
	default:
		if l.quiet != nil {
			l.quiet.Reset(quietTime)
		}
		if l.arrived == nil {
			l.arrived = make(chan struct{})
			l.m.arriving.Store(rowName{l.id.owner, l.id.name}, l.arrived)
		}
	}
}

func (l *lateResponse) store() {
	l.m.store(l.ctx, l.id, l.request, &l.answer)
	l.storedStatus = l.answer.status
	l.moveTo(stored)
}

func (l *lateResponse) forget() {
	if l.state == stored {
		l.m.logFailure(l.ctx, l.id, l.m.keys.retract(l.ctx, l.id, l.storedStatus))
	} else {
		l.m.logFailure(l.ctx, l.id, l.m.keys.forget(l.ctx, l.id))
	}
	l.moveTo(unwanted)
}

// moveTo ends the waits of the state pending.
func (l *lateResponse) moveTo(state lateState) {
	l.state = state
	if l.quiet != nil {
		l.quiet.Stop()
	}
	if l.arrived != nil {
		l.m.arriving.CompareAndDelete(rowName{l.id.owner, l.id.name}, l.arrived)
		close(l.arrived)
		l.arrived = nil
	}
}

// isWhole reports whether the answer itself shows that nothing will follow. Echo's own errors are JSON.
func (a *answer) isWhole() bool {
	if length := a.header.Get("Content-Length"); length != "" {
		return length == strconv.Itoa(len(a.body))
	}
	mediaType, _, _ := strings.Cut(a.header.Get("Content-Type"), ";")
	return (mediaType == "application/json" || strings.HasSuffix(mediaType, "+json")) && json.Valid(a.body)
}

// awaitLateResponse lets a retry wait for a response that this process has begun to send, and that the
// retry's sender may already have received.
func (m *middleware) awaitLateResponse(ctx context.Context, id key) {
	arrived, found := m.arriving.Load(rowName{id.owner, id.name})
	if !found {
		return
	}
	select {
	case <-arrived.(chan struct{}):
	case <-ctx.Done():
	case <-time.After(2 * quietTime):
	}
}
