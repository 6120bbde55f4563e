//go:build integration && linux

package conformance

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"holdfast/internal/wire/sessionconn"
)

// frameMethods gives each kind of frame the name of the equivalent unary method, so that a
// rule applies to both.
var frameMethods = map[string]string{
	"open": "OpenSession", "attach": "Attach", "keepAlives": "Probe",
	"acquire": "Acquire", "cancel": "Cancel", "release": "Release", "confirmRun": "ConfirmRun", "end": "EndSession",
}

// A relay is one multiplexed connection through a proxy. It makes a call of each frame.
type relay struct {
	proxy    *proxy
	request  *http.Request
	ctx      context.Context // ends with the connection
	cut      context.CancelFunc
	client   net.Conn
	upstream io.ReadWriter
	silent   atomic.Bool // nothing passes any more

	mu      sync.Mutex
	pending map[json.Number]chan *response // by frame ID
}

// serveUpgrade forwards a request for a multiplexed connection, and relays its frames. For
// a client that must use the fallback, it removes the Upgrade header as a plain proxy does.
func (p *proxy) serveUpgrade(w http.ResponseWriter, r *http.Request, upstream string) {
	ctx, cut := context.WithCancel(p.ctx)
	defer cut()
	defer context.AfterFunc(r.Context(), cut)()
	req := must(http.NewRequestWithContext(ctx, r.Method, upstream+r.URL.Path, nil))(p.s)
	if req.Header = p.upstreamHeader(r.Header); p.s.language.unary {
		req.Header.Del("Upgrade")
		req.Header.Del("Connection")
	}
	res, err := p.transport.RoundTrip(req)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusSwitchingProtocols {
		body, _ := io.ReadAll(res.Body)
		p.write(w, &response{res.StatusCode, res.Header, body})
		return
	}
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() {
		client.Close()
		res.Body.Close()
	})
	if sessionconn.Confirm(client, sessionconn.LinesProtocol) != nil {
		return
	}
	l := &relay{proxy: p, request: r, ctx: ctx, cut: cut, client: client, upstream: res.Body.(io.ReadWriter), pending: map[json.Number]chan *response{}}
	go l.readLines(l.upstream, l.fromServer)
	l.readLines(buffered, l.fromClient)
}

// readLines passes on each frame, and ends the connection after the last.
func (l *relay) readLines(r io.Reader, handle func(line []byte, id json.Number, kind string, body []byte)) {
	defer l.cut()
	for lines := bufio.NewReader(r); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var frame map[string]json.RawMessage
		if err := json.Unmarshal(line, &frame); err != nil {
			l.proxy.s.Errorf("%s: %v", line, err)
		}
		id := json.Number(bytes.Trim(frame["id"], `"`))
		delete(frame, "id")
		for kind, body := range frame {
			if !l.silent.Load() {
				handle(line, id, kind, body)
			}
		}
	}
}

func (l *relay) fromClient(line []byte, id json.Number, kind string, body []byte) {
	c := &call{proxy: l.proxy, http: l.request, relay: l, method: frameMethods[kind], body: body, ctx: l.ctx}
	c.send = func(ctx context.Context) *response { return l.await(ctx, l.send(id, line)) }
	handle := l.proxy.admit(c)
	if handle == nil { // sent at once, so that the frames keep their order
		answer := l.send(id, line)
		handle = func() *response { return l.await(l.ctx, answer) }
	}
	go func() {
		res := handle()
		if frame := frameOf(id, kind, res); frame == nil {
			l.cut()
		} else if l.ctx.Err() == nil && !l.silent.Load() {
			l.proxy.deliver(c, res)
			l.write(frame)
		}
	}()
}

func (l *relay) send(id json.Number, line []byte) <-chan *response {
	answer := make(chan *response, 1)
	l.mu.Lock()
	l.pending[id] = answer
	l.mu.Unlock()
	if _, err := l.upstream.Write(line); err != nil {
		l.cut()
	}
	return answer
}

func (l *relay) await(ctx context.Context, answer <-chan *response) *response {
	select {
	case res := <-answer:
		return res
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
	return nil
}

func (l *relay) fromServer(line []byte, id json.Number, kind string, body []byte) {
	if id == "" || kind == "queued" {
		l.write(line)
		return
	}
	res := &response{http.StatusOK, http.Header{}, body}
	if kind == "error" {
		var info struct{ Kind, Outcome string }
		_ = json.Unmarshal(body, &info) // readLines has parsed it
		if res = refusal(http.StatusConflict, "", info.Kind, info.Outcome); info.Kind == "unavailable" {
			res.status = http.StatusServiceUnavailable
		}
		res.body = fmt.Appendf(nil, `{"details":[{"debug":%s}]}`, body)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if answer := l.pending[id]; answer != nil {
		answer <- res
		delete(l.pending, id)
	}
}

// write is safe for concurrent use, because each write to a connection is whole.
func (l *relay) write(line []byte) {
	if _, err := l.client.Write(l.proxy.translate(line)); err != nil {
		l.cut()
	}
}

// frameOf returns the line for a response. It is nil unless the service could have sent the
// response, because anything between it and the client can only break the connection.
func frameOf(id json.Number, kind string, res *response) []byte {
	if res == nil {
		return nil
	}
	body := res.body
	if !res.ok() {
		var failure struct {
			Details []struct{ Debug json.RawMessage }
		}
		if json.Unmarshal(body, &failure) != nil || len(failure.Details) == 0 {
			return nil
		}
		kind, body = "error", failure.Details[0].Debug
	}
	return fmt.Appendf(nil, "{\"id\":%q,%q:%s}\n", id, kind, body)
}
