package etcdrpc

import (
	"context"
	"errors"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/keyspace"
	"holdfast/server/internal/keywatch"
)

// fragmentBytes is the size at which a revision is split for a client that allows it.
const fragmentBytes = 1 << 20

func watch(ctx context.Context, c *call) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	requests := make(chan keywatch.Request)
	go func() {
		if err := c.receiveWatches(ctx, requests); !errors.Is(err, io.EOF) { // watches outlive a half-close
			cancel(err)
		}
	}()
	_, isJSON := c.stream.(*jsonStream)
	err := c.WatchKeys(ctx, requests, func(u *keywatch.Update) error {
		c.ObserveRefusal("etcd.Watch", u.Refused)
		err := c.sendUpdate(u)
		code := status.Code(statusOf(u.Refused))
		if err == nil && isJSON && (u.Compacted != 0 || code == codes.ResourceExhausted || code == codes.PermissionDenied) {
			return io.EOF // Patroni ignores a cancellation, and would keep a stale cache
		}
		return err
	})
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (c *call) receiveWatches(ctx context.Context, requests chan<- keywatch.Request) error {
	for {
		var m pb.WatchRequest
		if err := c.stream.receive(&m); err != nil {
			return err
		}
		select {
		case requests <- watchRequestOf(&m):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// watchRequestOf returns nil for an empty request, which is ignored as in etcd.
func watchRequestOf(m *pb.WatchRequest) keywatch.Request {
	switch r := m.RequestUnion.(type) {
	case *pb.WatchRequest_CreateRequest:
		w := r.CreateRequest
		return keywatch.Create{ID: w.WatchId, NotifyProgress: w.ProgressNotify, Fragment: w.Fragment, Cursor: keyspace.Cursor{
			Span: keyspace.Span{Key: w.Key, End: w.RangeEnd}, Next: w.StartRevision, PrevKV: w.PrevKv,
			NoPut: slices.Contains(w.Filters, pb.WatchCreateRequest_NOPUT), NoDelete: slices.Contains(w.Filters, pb.WatchCreateRequest_NODELETE),
		}}
	case *pb.WatchRequest_CancelRequest:
		return keywatch.Cancel{ID: r.CancelRequest.WatchId}
	case *pb.WatchRequest_ProgressRequest:
		return keywatch.Progress{}
	}
	return nil
}

func (c *call) sendUpdate(u *keywatch.Update) error {
	m := &pb.WatchResponse{
		Header: c.header(u.Revision), WatchId: u.ID, Created: u.Created, Canceled: u.Canceled,
		CompactRevision: u.Compacted, CancelReason: status.Convert(statusOf(u.Refused)).Message(),
	}
	size := 0
	for _, e := range u.Events {
		event := &mvccpb.Event{Kv: keyMessage(e.KV), PrevKv: keyMessage(e.Prev)}
		if e.Deleted() {
			event.Type = mvccpb.Event_DELETE
		}
		if u.Fragment {
			size += proto.Size(event)
		}
		if size > fragmentBytes && len(m.Events) > 0 {
			m.Fragment = true
			if err := c.send(m); err != nil {
				return err
			}
			m.Fragment, m.Events, size = false, nil, proto.Size(event)
		}
		m.Events = append(m.Events, event)
	}
	return c.send(m)
}
