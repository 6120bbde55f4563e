package sessionconn

import (
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	"holdfast/internal/wire/protoscan"
)

var errTooManyFrames = fmt.Errorf("message has more than %d frames", wire.MaxFramesPerRequest)

// decoder decodes the common frames into memory that it reuses. It expects their
// fields in the encoder's order, and leaves anything else to package proto.
type decoder struct {
	request      pb.SessionRequest
	response     pb.SessionResponse
	clientFrames []*clientFrame
	serverFrames []*serverFrame
}

// ReadRequest reads a client's message.
func (r *Reader) ReadRequest() (*pb.SessionRequest, error) {
	b, err := r.next()
	if err != nil {
		return nil, err
	}
	m, rest := &r.request, fields(b)
	*m = pb.SessionRequest{Frames: m.Frames[:0]}
	for b := rest.bytes(1); b != nil; b = rest.bytes(1) {
		if len(m.Frames) == wire.MaxFramesPerRequest {
			return nil, errTooManyFrames
		}
		f := slot(&r.clientFrames, len(m.Frames)).decode(b)
		if f == nil {
			f = new(pb.ClientFrame)
			if err := proto.Unmarshal(b, f); err != nil {
				return nil, err
			}
		}
		m.Frames = append(m.Frames, f)
	}
	// More frames can follow a field that the loop does not expect.
	if len(rest) > 0 && protoscan.Exceeds(rest, m, wire.MaxFramesPerRequest-len(m.Frames)) {
		return nil, errTooManyFrames
	}
	return m, rest.mergeInto(m)
}

// ReadResponse reads a server's message.
func (r *Reader) ReadResponse() (*pb.SessionResponse, error) {
	b, err := r.next()
	if err != nil {
		return nil, err
	}
	m, rest := &r.response, fields(b)
	*m = pb.SessionResponse{Frames: m.Frames[:0]}
	for b := rest.bytes(1); b != nil; b = rest.bytes(1) {
		f := slot(&r.serverFrames, len(m.Frames)).decode(b)
		if f == nil {
			f = new(pb.ServerFrame)
			if err := proto.Unmarshal(b, f); err != nil {
				return nil, err
			}
		}
		m.Frames = append(m.Frames, f)
	}
	return m, rest.mergeInto(m)
}

// maxSlots is the number of frames whose memory is kept between messages.
const maxSlots = 512

// slot returns the memory for frame i of a message.
func slot[T any](slots *[]*T, i int) *T {
	if i >= maxSlots {
		return new(T)
	}
	if i == len(*slots) {
		*slots = append(*slots, new(T))
	}
	return (*slots)[i]
}

type clientFrame struct {
	frame       pb.ClientFrame
	acquireBody pb.ClientFrame_Acquire
	confirmBody pb.ClientFrame_ConfirmRun
	releaseBody pb.ClientFrame_Release
	acquire     pb.AcquireRequest
	confirm     pb.ConfirmRunRequest
	release     pb.ReleaseRequest
	session     pb.SessionRef
	id          pb.RequestID
	onceFor     string
}

// asAcquire makes the frame an acquire, and returns its request without a lock or options.
func (f *clientFrame) asAcquire() *pb.AcquireRequest {
	f.acquire = pb.AcquireRequest{Session: &f.session, Request: &f.id}
	f.frame.Body, f.acquireBody.Acquire = &f.acquireBody, &f.acquire
	return &f.acquire
}

func (f *clientFrame) setConfirmation(token string) {
	f.confirm.Session, f.confirm.Token = &f.session, token
	f.frame.Body, f.confirmBody.ConfirmRun = &f.confirmBody, &f.confirm
}

func (f *clientFrame) setRelease(grant uint64, failed bool) {
	f.release.Session, f.release.Grant, f.release.Failed = &f.session, grant, failed
	f.frame.Body, f.releaseBody.Release = &f.releaseBody, &f.release
}

// decode returns nil unless b is a release, a confirmation, or an acquire without options.
func (f *clientFrame) decode(b fields) *pb.ClientFrame {
	f.frame.Id = b.uint(1)
	var session, body fields
	if body = b.bytes(5); body != nil {
		session = body.bytes(1)
		id := body.bytes(2)
		if f.id.Lane, f.id.N = uint32(id.uint(1)), id.uint(2); !id.consumed() {
			return nil
		}
		m := f.asAcquire()
		m.Lock, m.WaitForever = body.string(3), body.uint(5) != 0
	} else if body = b.bytes(7); body != nil {
		session = body.bytes(1)
		f.setRelease(body.uint(2), body.uint(3) != 0)
	} else {
		body = b.bytes(9)
		session = body.bytes(1)
		f.setConfirmation(body.string(2))
	}
	if f.session.Id = session.uint(1); !session.consumed() || !body.consumed() || !b.consumed() {
		return nil
	}
	return &f.frame
}

type serverFrame struct {
	frame       pb.ServerFrame
	acquireBody pb.ServerFrame_Acquire
	confirmBody pb.ServerFrame_ConfirmRun
	releaseBody pb.ServerFrame_Release
	acquire     pb.AcquireResponse
	confirm     pb.ConfirmRunResponse
	release     pb.ReleaseResponse
	grant       pb.Grant
}

// decode returns nil unless b grants a plain lock or a run, or is the success of a confirmation or release.
func (f *serverFrame) decode(b fields) *pb.ServerFrame {
	f.frame.Id = b.uint(1)
	var body fields
	if body = b.bytes(6); body != nil {
		grant, g := body.bytes(1), &f.grant
		g.Number, g.Token, g.TokenNumber = grant.uint(1), grant.string(2), grant.uint(3)
		g.Lock = grant.suffix(4, g.Token)
		g.OnceFor, g.Attempt, g.ForgottenEarly = grant.string(8), uint32(grant.uint(9)), uint32(grant.uint(10))
		g.Unconfirmed, g.ConfirmByFrame = grant.uint(11) != 0, grant.uint(12) != 0
		if !grant.consumed() {
			return nil
		}
		f.frame.Body, f.acquireBody.Acquire, f.acquire.Grant = &f.acquireBody, &f.acquire, g
	} else if body = b.bytes(8); body != nil {
		f.frame.Body, f.releaseBody.Release = &f.releaseBody, &f.release
	} else {
		body = b.bytes(13)
		f.frame.Body, f.confirmBody.ConfirmRun = &f.confirmBody, &f.confirm
	}
	if !body.consumed() || !b.consumed() {
		return nil
	}
	return &f.frame
}

// fields is the unread part of a message, or nil if the message is absent. A method
// consumes the next field only if it has the given number and is well formed;
// otherwise it returns the zero value.
type fields []byte

func (f fields) consumed() bool { return f != nil && len(f) == 0 }

func (f fields) mergeInto(m proto.Message) error {
	if len(f) == 0 {
		return nil
	}
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(f, m)
}

func (f *fields) uint(field byte) uint64 {
	if b := *f; len(b) > 0 && b[0] == varintTag(field) {
		if v, n := protowire.ConsumeVarint(b[1:]); n > 0 {
			*f = b[1+n:]
			return v
		}
	}
	return 0
}

func (f *fields) bytes(field byte) fields {
	if b := *f; len(b) > 0 && b[0] == bytesTag(field) {
		if v, n := protowire.ConsumeBytes(b[1:]); n > 0 {
			*f = b[1+n:]
			return v
		}
	}
	return nil
}

// suffix is like string, but shares the memory of s if that ends with the field's value, as
// a token usually does with the name of its lock.
func (f *fields) suffix(field byte, s string) string {
	rest := *f
	v := rest.bytes(field)
	if end := s[max(len(s)-len(v), 0):]; end == string(v) && utf8.Valid(v) {
		*f = rest
		return end
	}
	return f.string(field)
}

func (f *fields) string(field byte) string {
	rest := *f
	if v := rest.bytes(field); utf8.Valid(v) {
		*f = rest
		return string(v)
	}
	return ""
}
