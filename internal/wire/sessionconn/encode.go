package sessionconn

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "holdfast/internal/wire/holdfastv1"
)

// Acquires, confirmations, releases and their responses are encoded and decoded by hand, because
// package proto uses reflection. Responses to keepalives are also encoded by hand.
// TestEveryFieldSurvives fails when one of these messages gains a field.

// WriteRequest writes a client's message.
func (w *Writer) WriteRequest(m *pb.SessionRequest) error {
	return writeFrames(w, m.Frames, appendClientFrame)
}

// WriteResponse writes a server's message.
func (w *Writer) WriteResponse(m *pb.SessionResponse) error {
	return writeFrames(w, m.Frames, appendServerFrame)
}

func appendClientFrame(b []byte, f *pb.ClientFrame) ([]byte, error) {
	if m := f.GetAcquire(); m != nil && !m.AwaitOutcome && !m.Candidate && !m.AwaitsLimit && m.Schedule == "" {
		b, start := beginMessage(appendUint(b, 1, f.Id), 5)
		return endMessage(appendAcquire(b, m), start), nil
	}
	if m := f.GetRelease(); m != nil && m.ExitCode == nil && m.Signal == "" {
		b, start := beginMessage(appendUint(b, 1, f.Id), 7)
		b = appendSession(b, m.Session)
		b = appendUint(b, 2, m.Grant)
		b = appendBool(b, 3, m.Failed)
		return endMessage(b, start), nil
	}
	if m := f.GetConfirmRun(); m != nil {
		b, start := beginMessage(appendUint(b, 1, f.Id), 9)
		return endMessage(appendString(appendSession(b, m.Session), 2, m.Token), start), nil
	}
	return proto.MarshalOptions{}.MarshalAppend(b, f)
}

func appendAcquire(b []byte, m *pb.AcquireRequest) []byte {
	b = appendSession(b, m.Session)
	if id := m.Request; id != nil {
		var start int
		b, start = beginMessage(b, 2)
		b = endMessage(appendUint(appendUint(b, 1, uint64(id.Lane)), 2, id.N), start)
	}
	b = appendString(b, 3, m.Lock)
	b = appendUint(b, 4, m.WaitMs)
	b = appendBool(b, 5, m.WaitForever)
	b = appendBool(b, 6, m.Shared)
	b = appendUint(b, 7, uint64(m.Limit))
	if m.Value != nil {
		b = protowire.AppendBytes(append(b, bytesTag(8)), m.Value)
	}
	b = appendUint(b, 9, m.LockDelayMs)
	b = appendUint(b, 10, m.OncePerMs)
	b = appendBool(b, 11, m.RetryFailed)
	b = appendUint(b, 12, m.MaxHoldMs)
	if m.OnceFor != nil {
		b = protowire.AppendString(append(b, bytesTag(13)), *m.OnceFor)
	}
	return appendBool(appendUint(b, 14, m.RememberMs), 15, m.ConfirmRun)
}

func appendSession(b []byte, m *pb.SessionRef) []byte {
	if m == nil {
		return b
	}
	b, start := beginMessage(b, 1)
	b = appendString(appendUint(b, 1, m.Id), 2, m.Secret)
	return endMessage(appendBool(b, 3, m.KeepIdentity), start)
}

func appendServerFrame(b []byte, f *pb.ServerFrame) ([]byte, error) {
	if g := f.GetAcquire().GetGrant(); g != nil {
		b, response := beginMessage(appendUint(b, 1, f.Id), 6)
		b, grant := beginMessage(b, 1)
		b = appendUint(b, 1, g.Number)
		b = appendString(b, 2, g.Token)
		b = appendUint(b, 3, g.TokenNumber)
		b = appendString(b, 4, g.Lock)
		b = appendUint(b, 5, uint64(g.Slot))
		b = appendBool(b, 6, g.Shared)
		b = appendUint(b, 7, g.MaxHoldLeftMs)
		b = appendString(b, 8, g.OnceFor)
		b = appendUint(b, 9, uint64(g.Attempt))
		b = appendUint(b, 10, uint64(g.ForgottenEarly))
		b = appendBool(b, 11, g.Unconfirmed)
		b = appendBool(b, 12, g.ConfirmByFrame)
		b = appendBool(endMessage(b, grant), 2, f.GetAcquire().Ended)
		return endMessage(b, response), nil
	}
	if m := f.GetRelease(); m != nil && !m.Ended {
		return endMessage(beginMessage(appendUint(b, 1, f.Id), 8)), nil
	}
	if f.GetConfirmRun() != nil {
		return endMessage(beginMessage(appendUint(b, 1, f.Id), 13)), nil
	}
	if m := f.GetKeepAlives(); m != nil {
		return appendKeepAlives(appendUint(b, 1, f.Id), m)
	}
	return proto.MarshalOptions{}.MarshalAppend(b, f)
}

func appendKeepAlives(b []byte, m *pb.KeepAlivesResponse) (_ []byte, err error) {
	b, response := beginMessage(b, 5)
	for _, p := range m.Pulses {
		var pulse, alive int
		if b, pulse = beginMessage(b, 1); IsPlainRenewal(p) {
			b, alive = beginMessage(appendUint(b, 1, p.SessionId), 2)
			b = endMessage(appendUint(b, 1, p.Alive.TtlMs), alive)
		} else if b, err = (proto.MarshalOptions{}).MarshalAppend(b, p); err != nil {
			return nil, err
		}
		b = endMessage(b, pulse)
	}
	return endMessage(b, response), nil
}

// IsPlainRenewal reports whether p has nothing but its session's ID and TTL.
func IsPlainRenewal(p *pb.SessionPulse) bool {
	return p.Error == nil && p.Alive != nil && len(p.Alive.Revoked)+len(p.Alive.Contended) == 0
}

// A tag is one byte for field numbers below 16.
func varintTag(field byte) byte { return field<<3 | byte(protowire.VarintType) }
func bytesTag(field byte) byte  { return field<<3 | byte(protowire.BytesType) }

func appendUint(b []byte, field byte, v uint64) []byte {
	if v == 0 {
		return b
	}
	return binary.AppendUvarint(append(b, varintTag(field)), v)
}

func appendBool(b []byte, field byte, v bool) []byte {
	return appendUint(b, field, protowire.EncodeBool(v))
}

func appendString(b []byte, field byte, s string) []byte {
	if s == "" {
		return b
	}
	return protowire.AppendString(append(b, bytesTag(field)), s)
}

// beginMessage starts a nested message, reserving one byte for its length.
func beginMessage(b []byte, field byte) (_ []byte, start int) {
	return append(b, bytesTag(field), 0), len(b) + 2
}

// endMessage fills in the length of the message that begins at start.
func endMessage(b []byte, start int) []byte {
	var size [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(size[:], uint64(len(b)-start))
	if b[start-1] = size[0]; n > 1 {
		b = slices.Insert(b, start, size[1:n]...)
	}
	return b
}
