package httpgate

import (
	"cmp"
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// maxAhead is how much of a body is read before its request is admitted.
	maxAhead = 256 << 10
	// streamAfter ends reading ahead in a body of unknown length. Its client may
	// be waiting for a response before it sends more.
	streamAfter = time.Second
)

// An upload is a request body on its way from the client to the upstream.
type upload struct {
	client    *body
	ahead     []byte          // read from the client, not yet forwarded
	pending   chan readResult // a read that outlasted readAhead, or nil
	err       error           // what follows ahead
	remaining int64           // bytes still to come; negative if unknown
	complete  atomic.Bool     // the client has sent everything

	source  *http.Request // the server sets its Trailer at the end of the body
	trailer http.Header   // of the forwarded request
}

type readResult struct {
	data []byte
	err  error
}

func newUpload(w http.ResponseWriter, r *http.Request) *upload {
	u := &upload{client: &body{ReadCloser: r.Body, conn: http.NewResponseController(w)}, source: r, trailer: http.Header{}}
	maps.Copy(u.trailer, r.Trailer)
	if r.Body == nil {
		u.client.ReadCloser = http.NoBody
	}
	return u
}

// readAhead buffers the start of the body, so that a client that pauses in a
// small request delays no other holder.
func (u *upload) readAhead() error {
	switch length := u.source.ContentLength; {
	case length < 0:
		u.readStreamAhead()
	case length <= maxAhead:
		u.ahead, u.err = io.ReadAll(u.client)
		u.err = cmp.Or(u.err, io.EOF)
	default:
		u.ahead, u.err = io.ReadAll(io.LimitReader(u.client, maxAhead))
	}
	u.remaining = u.source.ContentLength - int64(len(u.ahead))
	if u.err == io.EOF {
		u.complete.Store(true)
		return nil
	}
	return u.err
}

func (u *upload) readStreamAhead() {
	timeout, next, buf := time.After(streamAfter), make(chan readResult, 1), make([]byte, 32<<10)
	for u.err == nil && len(u.ahead) <= maxAhead {
		go func() {
			n, err := u.client.Read(buf)
			next <- readResult{buf[:n], err}
		}()
		select {
		case r := <-next:
			u.ahead, u.err = append(u.ahead, r.data...), r.err
		case <-timeout:
			u.pending = next
			return
		}
	}
}

func (u *upload) Read(p []byte) (n int, err error) {
	if len(u.ahead) == 0 && u.pending != nil {
		r := <-u.pending
		u.ahead, u.err, u.pending = r.data, r.err, nil
	}
	if len(u.ahead) > 0 {
		n = copy(p, u.ahead)
		u.ahead = u.ahead[n:]
		return n, nil
	}
	if u.err == nil {
		n, u.err = u.client.Read(p)
		if u.remaining -= int64(n); u.remaining == 0 { // HTTP/2 reports the end only with the next read
			u.complete.Store(true)
		}
	}
	if u.err == io.EOF {
		u.complete.Store(true)
		maps.Copy(u.trailer, u.source.Trailer)
	}
	return n, u.err
}

// beforeResponse keeps an HTTP/1 server from discarding the rest of the body when
// the response begins. The connection is not reused, since the body may never be
// read to its end.
func (u *upload) beforeResponse(w http.ResponseWriter) {
	if u.source.ProtoMajor == 1 && !u.complete.Load() {
		_ = u.client.conn.EnableFullDuplex() // the header has the same effect
		w.Header().Set("Connection", "close")
	}
}
