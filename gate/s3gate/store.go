package s3gate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
)

// MaxObject is the most bytes of a guarded object, header and all: each change
// sends it as a whole, also one that only raises the mark.
const MaxObject = 64 << 20

// A Store is what a gate needs of one bucket. A client may retry what it
// sends: the gate recognises its own write even when the retry was refused.
type Store interface {
	// Get returns an object and its ETag, as Put wants it.
	Get(ctx context.Context, key string) (body []byte, etag string, err error)
	// Put writes an object in one request (no multipart upload), with
	// If-Match: etag, or with If-None-Match: * if etag is empty.
	Put(ctx context.Context, key string, body []byte, etag string) error
	// Delete removes an object that nobody needs: what the start-up probe has
	// made, and bodies of a [Prefix].
	Delete(ctx context.Context, key string) error
	// List returns the keys that begin with prefix, in any order. Only
	// [Prefix.Sweep] asks for them. The first error is the last thing it yields.
	List(ctx context.Context, prefix string) iter.Seq2[string, error]
}

// An AnswerError is an error that the store answered with. A [Store] returns
// one whenever there was an answer; any other error means that nobody knows
// what became of the request.
type AnswerError struct {
	Status int    // of HTTP
	Code   string // S3's word for it, such as "PreconditionFailed"
	Err    error  // the client's error
}

// Error returns the answer.
func (e *AnswerError) Error() string {
	return fmt.Sprintf("the store answers %d %s: %v", e.Status, e.Code, e.Err)
}

// Unwrap returns the client's error.
func (e *AnswerError) Unwrap() error { return e.Err }

// maxStored leaves room for the marks that arming adds to the largest object.
const maxStored = MaxObject + 1<<20

// ReadBody reads an object for a [Store]: up to [MaxObject], and 1 MiB more for
// what arming adds to its header.
func ReadBody(r io.Reader) ([]byte, error) { return readBody(r, 0) }

// readBody allocates only once if size is right.
func readBody(r io.Reader, size int64) (body []byte, err error) {
	r = io.LimitReader(r, maxStored+1)
	if size <= 0 {
		body, err = io.ReadAll(r)
	} else if size <= maxStored {
		b := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		_, err = b.ReadFrom(r)
		body = b.Bytes()
	}
	if size > maxStored || len(body) > maxStored {
		err = &AnswerError{http.StatusRequestEntityTooLarge, "EntityTooLarge", fmt.Errorf("the object has more than %d bytes", MaxObject)}
	}
	return body, err
}

// mayBeMissing reports whether a get may have failed because there is no such
// object. AWS says so with 403 to a caller without s3:ListBucket.
func mayBeMissing(err error) bool {
	e, ok := errors.AsType[*AnswerError](err)
	return answerOf(err) == missing || ok && e.Status == http.StatusForbidden && e.Code == "AccessDenied"
}

// An answer is what an error of a store means to a gate.
type answer int

const (
	done    answer = iota
	missing        // 404: no such object (or, to some stores' If-Match, a refusal)
	refused        // 412: the precondition does not hold
	raced          // 409: another conditional write is under way
	busy           // 503 and its like, or no answer at all: nobody knows
	failed         // the store will not do it, however often it is asked
)

func answerOf(err error) answer {
	if err == nil {
		return done
	}
	var e *AnswerError
	if !errors.As(err, &e) {
		return busy
	}
	switch e.Status {
	case http.StatusNotFound:
		if e.Code == "NoSuchBucket" {
			return failed
		}
		return missing
	case http.StatusPreconditionFailed:
		return refused
	case http.StatusConflict:
		return raced
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return busy
	}
	if e.Status >= 400 && e.Status < 500 {
		return failed
	}
	return busy
}
