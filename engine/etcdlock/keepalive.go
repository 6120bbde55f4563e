package etcdlock

import (
	"context"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// maxStep bounds a request that waits for no lock, however long the TTL is.
const maxStep = 10 * time.Second

// A keepaliveStream carries one request at a time. It is reused because etcd's
// client logs in for each new stream, which costs the server a password hash. It
// is closed after any failure, so a late reply never counts for a later request.
type keepaliveStream struct {
	etcdserverpb.Lease_LeaseKeepAliveClient
	close context.CancelFunc
}

// renew renews a lease once.
func (r *route) renew(ctx context.Context, lease clientv3.LeaseID) (*etcdserverpb.LeaseKeepAliveResponse, error) {
	select {
	case stream := <-r.idle:
		if reply, err := r.renewOn(ctx, stream, lease); err == nil || ctx.Err() != nil {
			return reply, err
		}
		// The stream broke, or its token expired.
	default:
	}
	failed := make(chan error, 1)
	go r.openStream(failed) // a login that outlasts this call serves the next
	select {
	case stream := <-r.idle:
		return r.renewOn(ctx, stream, lease)
	case err := <-failed:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (r *route) openStream(failed chan<- error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(r.ctx))
	defer time.AfterFunc(maxStep, cancel).Stop()
	stream, err := etcdserverpb.NewLeaseClient(r.conn).LeaseKeepAlive(ctx)
	if err != nil {
		cancel()
		failed <- err
		return
	}
	r.keep(&keepaliveStream{stream, cancel})
}

func (r *route) renewOn(ctx context.Context, stream *keepaliveStream, lease clientv3.LeaseID) (reply *etcdserverpb.LeaseKeepAliveResponse, err error) {
	stop := context.AfterFunc(ctx, stream.close)
	if err = stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(lease)}); err == nil || err == io.EOF { // Recv has the cause of EOF
		reply, err = stream.Recv()
	}
	if stop() && err == nil {
		r.keep(stream)
	} else {
		stream.close()
	}
	return reply, err
}

func (r *route) keep(stream *keepaliveStream) {
	select {
	case r.idle <- stream:
	default:
		stream.close()
	}
}
