package s3gate

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"holdfast/fence"
	"holdfast/gate/internal/marks"
	"holdfast/gate/s3gate/internal/streaming"
)

// envelopeVersion begins an envelope. A later version has another.
const envelopeVersion = "holdfast s3gate 1"

// mostWrites is how many of its last versions an envelope names. A writer that
// lost an answer finds its own write there, also under those of others.
const mostWrites = 16

// An envelope is a guarded object:
//
//	holdfast s3gate 1
//	lock "invoices"
//	active 0123456789abcdef0123456789abcdef
//	mark 2026-01-02T03:04:05Z "process 7 on db1" "33@…"
//	write 4XJZ…                 a version's random name; the newest first
//	write 7QAB…
//	payload 7QAB… 1234          the version that brought it, and its length
//
//	(the payload)
type envelope struct {
	marks.Record
	writes  []string // never empty in a store
	origin  string   // the write that brought the payload; "": there is none
	payload []byte

	metadata streaming.Metadata // stored beside the bytes
}

// next returns e as a new version, with a name that no other has.
func (e envelope) next() envelope {
	e.writes = append([]string{rand.Text()}, e.writes...)
	e.writes = e.writes[:min(len(e.writes), mostWrites)]
	return e
}

// holding returns e as a new version with another payload.
func (e envelope) holding(payload []byte) envelope {
	e = e.next()
	e.origin, e.payload = e.writes[0], payload
	return e
}

// empty returns e as a new version without a payload.
func (e envelope) empty() envelope {
	e = e.next()
	e.origin, e.payload = "", nil
	return e
}

// header returns all that precedes the payload.
func (e envelope) header() []byte { return e.headerFor(len(e.payload)) }

func (e envelope) headerFor(payloadSize int) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\n%s", envelopeVersion, e.Lines())
	for _, w := range e.writes {
		fmt.Fprintf(&b, "write %s\n", w)
	}
	if e.origin != "" {
		fmt.Fprintf(&b, "payload %s %d\n", e.origin, payloadSize)
	}
	b.WriteByte('\n')
	return b.Bytes()
}

var errNoEnvelope = errors.New("it is a plain object, not a gate envelope")

// decode reads a header and its payload, and nothing else.
func decode(body []byte) (e envelope, err error) {
	header, payload, ok := bytes.Cut(body, []byte("\n\n"))
	if !ok || !bytes.HasPrefix(header, []byte("holdfast s3gate ")) {
		return e, errNoEnvelope
	}
	lines := strings.Split(string(header), "\n")
	if lines[0] != envelopeVersion {
		return e, fmt.Errorf("header is %.40q, want %q: written by another version of the gate", lines[0], envelopeVersion)
	}
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, " ")
		switch name {
		case "write":
			e.writes = append(e.writes, value)
		case "payload":
			e.origin, _, _ = strings.Cut(value, " ")
		default:
			if err := e.ParseLine(line); err != nil {
				return e, err
			}
		}
	}
	e.payload = payload
	if len(e.writes) == 0 || !bytes.HasPrefix(body, e.header()) {
		return e, errors.New("invalid envelope: modified or truncated")
	}
	return e, nil
}

// Payload extracts the payload from a guarded object's bytes. The error wraps
// [fs.ErrNotExist] if the payload was never written or was removed, and
// [fence.ErrRecord] if the bytes are not an envelope.
func Payload(body []byte) ([]byte, error) {
	e, err := decode(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", fence.ErrRecord, err)
	}
	if e.origin == "" {
		return nil, fmt.Errorf("the guarded object has no payload: %w", fs.ErrNotExist)
	}
	return e.payload, nil
}

// Read fetches a guarded object and returns its [Payload]. It needs no token. The
// result may be out of date; use [Gate.Do] for a read-modify-write.
func Read(ctx context.Context, s Store, key string) ([]byte, error) {
	body, err := get(ctx, s, key)
	if err != nil {
		return nil, err
	}
	return Payload(body)
}

func get(ctx context.Context, s Store, key string) ([]byte, error) {
	body, _, err := s.Get(ctx, key)
	if answerOf(err) == missing {
		return nil, fmt.Errorf("no object %q: %w: %w", key, fs.ErrNotExist, err)
	}
	return body, err
}
