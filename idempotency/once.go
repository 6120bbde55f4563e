package idempotency

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"time"
	"unicode/utf8"
)

const (
	// Header is the name of the header that carries the key.
	Header = "Idempotency-Key"
	// ReplayedHeader is "true" in an answer that was given before.
	ReplayedHeader = "Idempotency-Replayed"

	// MaxKey is the longest key, in bytes.
	MaxKey = 255
	// DefaultMaxBody is the longest body of a request, in bytes, unless
	// [Options] says otherwise.
	DefaultMaxBody = 1 << 20
)

// Options are the settings of [Once]. The zero Options are good.
type Options struct {
	// Owner says whose key a request's is, for an API of many customers: a key
	// of one is nothing to the others, who could guess it and be given the
	// answer. It must be the same for all who may do an operation in turn; so the
	// customer, not the login or the process. Nil: keys are everybody's.
	Owner func(*http.Request) string
	// MaxBody is the longest body of a request, in bytes; 0: [DefaultMaxBody].
	MaxBody int64
	// Logger gets what keeps an answer from being remembered; nil:
	// [slog.Default].
	Logger *slog.Logger
}

// Once runs a handler once for each key. A request must have one key in its
// header, or is refused; GET, HEAD, OPTIONS and TRACE pass, so a handler must not
// write on them. Who asks again under a key gets:
//
//	the first answer    with the header Idempotency-Replayed
//	409 and Retry-After while there is no answer
//	422                 if the request is another one: method, address or body differ
//
// The handler runs to its end also when the caller has left, and its answer is
// remembered whatever it says: call [Undone] where nothing took effect and the
// next try should run. Answers are held in memory and kept whole, without
// cookies; let them be small.
//
// A gate may be outside or inside Once. Its refusals, which have the header
// Fencing-Refused, are not remembered, so the next holder's request runs.
//
// If the process dies inside the handler, or the handler panics, nobody knows what
// took effect, and the key stays at 409 until a person has looked and has deleted
// its row, or has filled in the answer (the table holdfast_idempotency).
func Once(keys *Keys, o Options) func(http.Handler) http.Handler {
	if o.MaxBody == 0 {
		o.MaxBody = DefaultMaxBody
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.Method {
			case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
				next.ServeHTTP(w, r)
				return
			}
			if e := o.serve(keys, next, w, r); e != nil {
				e.write(w)
			}
		})
	}
}

func (o *Options) serve(keys *Keys, next http.Handler, w http.ResponseWriter, r *http.Request) *refusal {
	id, request, e := o.read(w, r)
	if e != nil {
		return e
	}
	mine, known, err := keys.begin(r.Context(), id, request)
	switch {
	case err != nil:
		// The row may be there all the same: then the next try is told 409.
		o.Logger.ErrorContext(r.Context(), "an idempotency key could not be looked up; nothing was done", "key", id.name, "error", err)
		return &refusal{http.StatusServiceUnavailable, "the keys cannot be read now, so nothing was done: try again with the same key"}
	case mine:
		o.run(keys, id, request, next, w, r)
		return nil
	case known.request != request:
		return &refusal{http.StatusUnprocessableEntity, "this key was used for another request: the same operation must be asked for in the same words, and another one needs another key"}
	case known.answer == nil:
		return &refusal{http.StatusConflict, fmt.Sprintf("a request with this key was begun at %s and has no answer yet: try again with the same key; if this lasts, its process has died, and somebody must find out what it did",
			known.begun.UTC().Format(time.RFC3339))}
	}
	w.Header().Set(ReplayedHeader, "true")
	known.answer.write(w)
	return nil
}

// read takes the key and the whole request, whose hash tells it from others.
func (o *Options) read(w http.ResponseWriter, r *http.Request) (id key, request string, e *refusal) {
	given := r.Header.Values(Header)
	if len(given) != 1 || given[0] == "" || len(given[0]) > MaxKey || !utf8.ValidString(given[0]) {
		return id, "", &refusal{http.StatusBadRequest, fmt.Sprintf("want one header %s of 1 to %d bytes of UTF-8, the same at each try of one operation", Header, MaxKey)}
	}
	id.name, id.claim = given[0], newClaim()
	if o.Owner != nil {
		id.owner = o.Owner(r)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, o.MaxBody))
	if _, long := errors.AsType[*http.MaxBytesError](err); long {
		return id, "", &refusal{http.StatusRequestEntityTooLarge, fmt.Sprintf("the body is longer than %d bytes", o.MaxBody)}
	}
	if err != nil {
		return id, "", &refusal{http.StatusBadRequest, "the body was cut off: nothing was done"}
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s\n%s", r.Method, r.URL.RequestURI(), body))
	return id, hex.EncodeToString(sum[:]), nil
}

// run has the handler answer, and remembers the answer before anybody gets it.
func (o *Options) run(keys *Keys, id key, request string, next http.Handler, w http.ResponseWriter, r *http.Request) {
	undone := false
	ctx := context.WithoutCancel(r.Context())
	got := &recorder{header: http.Header{}}
	next.ServeHTTP(got, r.WithContext(context.WithValue(ctx, undoneKey{}, &undone)))
	a := got.answer()
	kept := *a
	kept.header = maps.Clone(a.header)
	kept.header.Del("Set-Cookie") // it is for this caller alone
	var err error
	if undone || refusedByGate(got.header) {
		err = keys.forget(ctx, id)
	} else {
		err = keys.finish(ctx, id, request, &kept)
	}
	if err != nil {
		o.Logger.ErrorContext(ctx, "an answer was not remembered: whoever asks again is told that there is none", "key", id.name, "status", a.status, "error", err)
	}
	a.write(w)
}

// refusedByGate reports whether a gate kept the request from its handler.
func refusedByGate(h http.Header) bool {
	const name = "Fencing-Refused"
	kind := cmp.Or(h.Get(name), h.Get(http.TrailerPrefix+name))      // gRPC sends it as a trailer
	return kind != "" && kind != "unanswered" && kind != "overtaken" // these two may have taken effect
}

type undoneKey struct{}

// Undone says, in a handler behind [Once], that nothing took effect and that
// nothing will: the answer is not remembered, and the next request with the key
// runs. Call it only where that is certain; an upstream that did not answer in
// time may still do what it was asked. ctx is the request's context.
func Undone(ctx context.Context) {
	if undone, ok := ctx.Value(undoneKey{}).(*bool); ok {
		*undone = true
	}
}

// A recorder is the http.ResponseWriter that keeps an answer.
type recorder struct {
	header http.Header
	sent   http.Header // as it was when the status was given
	status int
	body   bytes.Buffer
}

// Header implements http.ResponseWriter.
func (r *recorder) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter. Only the final status counts.
func (r *recorder) WriteHeader(status int) {
	if r.status == 0 && status >= http.StatusOK {
		r.status, r.sent = status, r.header.Clone()
	}
}

// Write implements http.ResponseWriter.
func (r *recorder) Write(p []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(p)
}

func (r *recorder) answer() *answer {
	r.WriteHeader(http.StatusOK)
	return &answer{status: r.status, header: r.sent, body: r.body.Bytes()}
}

func (a *answer) write(w http.ResponseWriter) {
	maps.Copy(w.Header(), a.header)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body) // nobody is left to tell
}

// A refusal is an answer of the middleware's own.
type refusal struct {
	status int
	detail string
}

// write answers with application/problem+json (RFC 9457).
func (e *refusal) write(w http.ResponseWriter) {
	text, err := json.Marshal(map[string]any{"title": http.StatusText(e.status), "status": e.status, "detail": e.detail})
	if err != nil { // strings and numbers only
		panic(err)
	}
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	if e.status == http.StatusConflict || e.status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
	}
	w.WriteHeader(e.status)
	_, _ = w.Write(text) // nobody is left to tell
}
