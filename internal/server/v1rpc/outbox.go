package v1rpc

import (
	"encoding/binary"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"holdfast/fence"
	"holdfast/internal/server/service"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
	"holdfast/internal/wire/sessionconn"
)

const (
	maxOutbox     = 16 << 20          // bytes that may wait for one client
	maxChunk      = wire.MaxFrame / 4 // approximate size of a streamed message
	maxKeepAlives = 2000              // responses in one frame
	maxReused     = 512               // frames whose memory a buffer keeps
)

// outbox queues the responses of one stream. Those to keepalives go first.
type outbox struct {
	// schedule decides when the first response is delivered. If it calls wake at once, it
	// must not allow a write.
	schedule func(wake func(mayWrite bool))
	wake     func(mayWrite bool)

	mu              sync.Mutex
	changed         sync.Cond
	urgent          []*pb.ServerFrame
	ordinary, taken frameBuffer                       // taken is with the writer; they swap
	batches         map[uint64]*pb.KeepAlivesResponse // in urgent, by frame ID, with room for more
	bytes           int
	closed          bool
	writerWaits     bool

	// These belong to the writer, and to the holder of mu while the writer waits.
	conn       clientConn
	unfinished bool // a direct send has left a backlog or an error
	directErr  error
}

// frameBuffer is a list of frames that reuses the memory of grants and releases.
type frameBuffer struct {
	frames []*pb.ServerFrame
	slots  []*frameSlot
	used   int // slots
}

type frameSlot struct {
	frame   pb.ServerFrame
	body    pb.ServerFrame_Acquire
	acquire pb.AcquireResponse
	grant   pb.Grant
}

// appendSlot appends a frame and returns its memory, which has old contents.
func (b *frameBuffer) appendSlot(id uint64) (s *frameSlot) {
	if b.used < len(b.slots) {
		s = b.slots[b.used]
	} else if s = new(frameSlot); len(b.slots) < maxReused {
		b.slots = append(b.slots, s)
	}
	s.frame.Id, b.frames, b.used = id, append(b.frames, &s.frame), b.used+1
	return s
}

func (b *frameBuffer) reset() {
	clear(b.frames)
	if b.frames, b.used = b.frames[:0], 0; cap(b.frames) > 2*maxReused {
		b.frames = nil
	}
}

func newOutbox() *outbox {
	o := &outbox{batches: map[uint64]*pb.KeepAlivesResponse{}}
	o.changed.L = &o.mu
	o.schedule = func(wake func(bool)) { wake(false) }
	o.wake = o.deliver
	return o
}

// add runs fn unless the outbox is closed or full. It returns false if it is full.
func (o *outbox) add(size int, fn func()) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bytes += size; o.closed || o.bytes > maxOutbox {
		return o.closed
	}
	if o.empty() {
		o.schedule(o.wake)
	}
	fn()
	return true
}

func (o *outbox) empty() bool { return len(o.urgent)+len(o.ordinary.frames) == 0 }

func (o *outbox) put(f *pb.ServerFrame) bool {
	return o.add(sizeBound(f), func() { o.ordinary.frames = append(o.ordinary.frames, f) })
}

// putGrant queues the equivalent of [acquireResponse].
func (o *outbox) putGrant(id uint64, g service.Grant) bool {
	t, text := g.Token, g.Token.String()
	return o.add(frameBytes+grantBytes+len(text)+len(t.Lock)+len(g.OnceFor), func() {
		s := o.ordinary.appendSlot(id)
		s.grant = pb.Grant{
			Number: g.Number, Token: text, TokenNumber: t.Number, Lock: t.Lock, Slot: t.Slot,
			Shared: t.Mode == fence.Shared, MaxHoldLeftMs: wire.MillisUp(g.MaxHoldLeft), OnceFor: g.OnceFor,
			Attempt: g.Attempt, ForgottenEarly: g.ForgottenEarly, Unconfirmed: g.Unconfirmed,
			ConfirmByFrame: g.ConfirmOnStream,
		}
		s.frame.Body, s.body.Acquire, s.acquire.Grant, s.acquire.Ended = &s.body, &s.acquire, &s.grant, g.Ended
	})
}

var releasedBody = &pb.ServerFrame_Release{Release: &pb.ReleaseResponse{}}

func (o *outbox) putRelease(id uint64) bool {
	return o.add(frameBytes, func() { o.ordinary.appendSlot(id).frame.Body = releasedBody })
}

var confirmedBody = &pb.ServerFrame_ConfirmRun{ConfirmRun: &pb.ConfirmRunResponse{}}

func (o *outbox) putConfirmation(id uint64) bool {
	return o.add(frameBytes, func() { o.ordinary.appendSlot(id).frame.Body = confirmedBody })
}

// putKeepAlive batches a response with the others that wait for the same frame.
func (o *outbox) putKeepAlive(frame uint64, p *pb.SessionPulse) bool {
	size := sizeBound(p)
	return o.add(size, func() {
		batch := o.batches[frame]
		if batch == nil {
			batch = &pb.KeepAlivesResponse{}
			o.batches[frame] = batch
			o.urgent = append(o.urgent, &pb.ServerFrame{Id: frame, Body: &pb.ServerFrame_KeepAlives{KeepAlives: batch}})
		}
		if batch.Pulses = append(batch.Pulses, p); len(batch.Pulses) == maxKeepAlives || size > maxChunk/4 {
			delete(o.batches, frame)
		}
	})
}

// close drops later frames. Those that wait can still be taken.
func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.changed.Signal()
}

// take waits for frames and returns all of them. They are valid until the next call.
// None follow if open is false. It also returns if a direct send is unfinished.
func (o *outbox) take() (frames []*pb.ServerFrame, open bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.taken.reset()
	o.writerWaits = true
	for o.empty() && !o.closed && !o.unfinished {
		o.changed.Wait()
	}
	o.writerWaits = false
	return o.swap(), !o.closed
}

// swap moves all waiting frames to taken, which must be empty. It requires mu.
func (o *outbox) swap() []*pb.ServerFrame {
	o.ordinary, o.taken = o.taken, o.ordinary
	o.taken.frames = slices.Insert(o.taken.frames, 0, o.urgent...)
	if len(o.urgent) > 0 {
		clear(o.batches)
	}
	o.urgent, o.bytes = nil, 0
	return o.taken.frames
}

// chunkLen returns how many of the first items fit into maxChunk; one always does.
func chunkLen[M proto.Message](items []M) int {
	size := 0
	for i, m := range items {
		if size += sizeBound(m); i > 0 && size > maxChunk {
			return i
		}
	}
	return len(items)
}

// The most that a frame, a grant and a plain renewal take when encoded, without their strings.
const frameBytes, grantBytes, renewalBytes = 16, 64, 26

// sizeBound returns at least the encoded size of m. It avoids reflection for the
// most common frames.
func sizeBound(m proto.Message) int {
	if p, ok := m.(*pb.SessionPulse); ok && sessionconn.IsPlainRenewal(p) {
		return renewalBytes
	}
	f, _ := m.(*pb.ServerFrame)
	switch b := f.GetBody().(type) {
	case *pb.ServerFrame_Acquire:
		g := b.Acquire.GetGrant()
		return frameBytes + grantBytes + len(g.GetToken()) + len(g.GetLock()) + len(g.GetOnceFor())
	case *pb.ServerFrame_Release, *pb.ServerFrame_ConfirmRun:
		return frameBytes
	case *pb.ServerFrame_KeepAlives:
		size := 2 * frameBytes
		for _, p := range b.KeepAlives.Pulses {
			size += sizeBound(p) + binary.MaxVarintLen32
		}
		return size
	}
	return proto.Size(m)
}
