package sessionconn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

// fill sets a random subset of the fields of m.
func fill(r *rand.Rand, m protoreflect.Message) {
	all := m.Descriptor().Fields()
	for _, i := range r.Perm(all.Len())[:r.IntN(all.Len()+1)] {
		f := all.Get(i)
		if !f.IsList() {
			m.Set(f, randomValue(r, f.Kind(), m.NewField(f)))
			continue
		}
		list := m.Mutable(f).List()
		for range 1 + r.IntN(2) {
			list.Append(randomValue(r, f.Kind(), list.NewElement()))
		}
	}
}

// randomValue returns a value of the same type as empty.
func randomValue(r *rand.Rand, kind protoreflect.Kind, empty protoreflect.Value) protoreflect.Value {
	if kind == protoreflect.MessageKind {
		fill(r, empty.Message())
		return empty
	}
	bits := r.IntN(1 + r.IntN(15)) // most texts are short, but a few need a length of three bytes
	text := strings.Repeat("é", r.IntN(1<<bits))
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.StringKind: text, protoreflect.BytesKind: []byte(text),
		protoreflect.Uint32Kind: r.Uint32() >> r.IntN(32), protoreflect.Uint64Kind: r.Uint64() >> r.IntN(64),
		protoreflect.EnumKind: protoreflect.EnumNumber(1), protoreflect.Int32Kind: int32(r.Uint32()),
		protoreflect.Int64Kind: int64(r.Uint64()) >> r.IntN(64),
	}[kind])
}

func plainMessages() (*pb.SessionRequest, *pb.SessionResponse) {
	session := &pb.SessionRef{Id: 1 << 60}
	req := &pb.SessionRequest{Frames: []*pb.ClientFrame{
		{Id: 1, Body: &pb.ClientFrame_Acquire{Acquire: &pb.AcquireRequest{Session: session, Request: &pb.RequestID{Lane: 3, N: 4}, Lock: "lock", WaitForever: true}}},
		{Id: 2, Body: &pb.ClientFrame_Release{Release: &pb.ReleaseRequest{Session: session, Grant: 7, Failed: true}}},
	}}
	return req, &pb.SessionResponse{Frames: []*pb.ServerFrame{
		{Id: 1, Body: &pb.ServerFrame_Acquire{Acquire: &pb.AcquireResponse{Grant: &pb.Grant{Number: 7, Token: "token.lock", TokenNumber: 7, Lock: "lock"}}}},
		{Id: 2, Body: &pb.ServerFrame_Release{Release: &pb.ReleaseResponse{}}},
	}}
}

func roundTrip[M proto.Message](t *testing.T, pipe *bytes.Buffer, want M, write func(M) error, read func() (M, error)) {
	t.Helper()
	if err := write(want); err != nil {
		t.Fatal(err)
	}
	standard := want.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(pipe.Bytes()[prefixSize:], standard); err != nil || !proto.Equal(standard, want) {
		t.Fatalf("package proto read %v, %v; want %v", standard, err, want)
	}
	if got, err := read(); err != nil || !proto.Equal(got, want) {
		t.Fatalf("read %v, %v; want %v", got, err, want)
	}
}

func TestEveryFieldSurvives(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var pipe bytes.Buffer
	r, w := NewReader(iotest.HalfReader(&pipe)), NewWriter(&pipe)
	for range 100 {
		req, res := plainMessages()
		for range random.IntN(100) {
			c, s := new(pb.ClientFrame), new(pb.ServerFrame)
			fill(random, c.ProtoReflect())
			fill(random, s.ProtoReflect())
			req.Frames, res.Frames = append(req.Frames, c), append(res.Frames, s)
		}
		renewals := &pb.KeepAlivesResponse{}
		for range random.IntN(20) {
			p := new(pb.SessionPulse)
			fill(random, p.ProtoReflect())
			renewals.Pulses = append(renewals.Pulses, p)
		}
		res.Frames = append(res.Frames, &pb.ServerFrame{Id: 3, Body: &pb.ServerFrame_KeepAlives{KeepAlives: renewals}})
		roundTrip(t, &pipe, req, w.WriteRequest, r.ReadRequest)
		roundTrip(t, &pipe, res, w.WriteResponse, r.ReadResponse)
	}
}

func withPrefix(size int, body []byte) *Reader {
	return NewReader(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(size)), body...)))
}

func FuzzDecoderAgreesWithProto(f *testing.F) {
	req, res := plainMessages()
	confirmation := &pb.ConfirmRunRequest{Session: &pb.SessionRef{Id: 7}, Token: "token"}
	run := &pb.Grant{Number: 7, OnceFor: "key", Attempt: 2, ForgottenEarly: 3, Unconfirmed: true, ConfirmByFrame: true}
	req.Frames = append(req.Frames, &pb.ClientFrame{Id: 3, Body: &pb.ClientFrame_ConfirmRun{ConfirmRun: confirmation}})
	res.Frames = append(res.Frames,
		&pb.ServerFrame{Id: 3, Body: &pb.ServerFrame_ConfirmRun{ConfirmRun: &pb.ConfirmRunResponse{}}},
		&pb.ServerFrame{Id: 4, Body: &pb.ServerFrame_Acquire{Acquire: &pb.AcquireResponse{Grant: run}}},
	)
	for _, m := range []proto.Message{req, res} {
		b, _ := proto.Marshal(m)
		for i := range b {
			damaged := bytes.Clone(b)
			damaged[i] ^= 0x88
			f.Add(damaged)
			f.Add(b[:i+1])
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(got proto.Message, err error) {
			want := got.ProtoReflect().Type().New().Interface()
			wantErr := proto.Unmarshal(b, want)
			if !errors.Is(err, errTooManyFrames) && (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
				t.Fatalf("got %v, %v; want %v, %v", got, err, want, wantErr)
			}
		}
		check(withPrefix(len(b), b).ReadRequest())
		check(withPrefix(len(b), b).ReadResponse())
	})
}

func TestLimits(t *testing.T) {
	if _, err := withPrefix(wire.MaxFrame+1, nil).ReadRequest(); err == nil || !strings.Contains(err.Error(), "limit") {
		t.Errorf("oversized message: %v", err)
	}
	r := withPrefix(wire.MaxFrame, nil)
	if _, err := r.ReadRequest(); !errors.Is(err, io.ErrUnexpectedEOF) || cap(r.buf) > 2*maxRetained {
		t.Errorf("message that never arrives: %v, buffer of %d bytes", err, cap(r.buf))
	}
	many := bytes.Repeat([]byte{bytesTag(1), 0}, wire.MaxFramesPerRequest+1)
	if _, err := withPrefix(len(many), many).ReadRequest(); !errors.Is(err, errTooManyFrames) {
		t.Errorf("too many frames: %v", err)
	}
	many = append([]byte{varintTag(15), 0}, many...)
	if _, err := withPrefix(len(many), many).ReadRequest(); !errors.Is(err, errTooManyFrames) {
		t.Errorf("too many frames after an unknown field: %v", err)
	}
}

// The frames before and after an unknown field are decoded separately, but share one limit.
func TestFrameLimitSpansAnUnknownField(t *testing.T) {
	frame := []byte{bytesTag(1), 0}
	for after, want := range map[int]error{1: nil, 2: errTooManyFrames} {
		b := append(bytes.Repeat(frame, wire.MaxFramesPerRequest-1), varintTag(15), 0)
		b = append(b, bytes.Repeat(frame, after)...)
		if _, err := withPrefix(len(b), b).ReadRequest(); !errors.Is(err, want) {
			t.Errorf("%d frames after the field: got %v, want %v", after, err, want)
		}
	}
}

func TestAllocationBudget(t *testing.T) {
	var pipe bytes.Buffer
	r, w := NewReader(&pipe), NewWriter(&pipe)
	req, res := plainMessages()
	allocs := testing.AllocsPerRun(100, func() {
		err := errors.Join(w.WriteRequest(req), w.WriteResponse(res))
		_, reqErr := r.ReadRequest()
		_, resErr := r.ReadResponse()
		if err := errors.Join(err, reqErr, resErr); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > 2 {
		t.Errorf("%v allocations per acquire and release; want 2, for the name and the token", allocs)
	}
}
