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

// MaxObject is the maximum size of a guarded object in bytes, including its header.
// Every change, even one that only raises the mark, uploads the whole object.
const MaxObject = 64 << 20

// A Store gives a gate access to one bucket. Implementations may retry requests: the
// gate recognizes its own write even if the retry is refused. It counts the requests of
// a put through the context, with net/http/httptrace. If it cannot, it assumes a retry, and
// reports a put that the store forbids with [ErrOutcomeUnknown].
//
// Pass the context to net/http or to a bundled store. [New] uses it to make its test puts overlap.
type Store interface {
	// Get returns an object and its ETag, in the form that Put expects.
	Get(ctx context.Context, key string) (body []byte, etag string, err error)
	// Put writes an object in one request (no multipart upload), with
	// If-Match: etag, or with If-None-Match: * if etag is empty.
	Put(ctx context.Context, key string, body []byte, etag string) error
	// Delete removes an object. It is used for probe objects and unreferenced bodies of a
	// [Prefix].
	Delete(ctx context.Context, key string) error
	// List yields the keys that begin with prefix, in any order, and stops after the
	// first error. Only [Prefix.Sweep] uses it.
	List(ctx context.Context, prefix string) iter.Seq2[string, error]
}

// An AnswerError is an error response from the store. A [Store] must return one for
// every error response; any other error means that the outcome is unknown.
type AnswerError struct {
	Status int    // HTTP status code
	Code   string // S3 error code, such as "PreconditionFailed"
	Err    error  // the client's error
}

// Error implements the error interface.
func (e *AnswerError) Error() string {
	return fmt.Sprintf("the store returned %d %s: %v", e.Status, e.Code, e.Err)
}

// Unwrap returns the client's error.
func (e *AnswerError) Unwrap() error { return e.Err }

// maxStored leaves room for the marks that arming adds to the largest object.
const maxStored = MaxObject + 1<<20

// ReadBody reads an object for a [Store]. It allows [MaxObject] bytes, plus 1 MiB for
// header growth from arming.
func ReadBody(r io.Reader) ([]byte, error) { return readBody(r, 0) }

// readBody allocates only once if size is right.
func readBody(r io.Reader, size int64) (body []byte, err error) {
	r = io.LimitReader(r, maxStored+1)
	if size <= 0 {
		var b buffer
		size, err = io.Copy(&b, r)
		if size <= maxStored {
			body = b.join()
		}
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
