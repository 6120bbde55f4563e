package v1rpc

import (
	"context"
	"time"

	"holdfast/internal/server/contention"
	"holdfast/internal/server/service"
	"holdfast/internal/state/core"
	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

func diagnose(ctx context.Context, c *call, m *pb.DiagnoseRequest) (*pb.DiagnoseResponse, error) {
	cluster, err := clusterStatus(ctx, c, &pb.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	r, info, err := c.Diagnose(ctx, m.AllowStale)
	jobs := messages(info.Moment, r.Jobs, jobMessage)
	return &pb.DiagnoseResponse{
		Waiters: uint32(r.Waiters), QueueCount: uint32(r.QueueCount), LongestQueue: uint32(r.LongestQueue), Queues: messages(info, r.Queues, queueMessage),
		DeadlockCount: uint32(r.DeadlockCount), Deadlocks: messages(info, r.Deadlocks, deadlockMessage),
		OverdueHoldCount: uint32(r.OverdueCount), OverdueHolds: messages(info, r.Overdue, overdueMessage),
		Incomplete: r.Incomplete, Cluster: cluster, Read: readInfo(info),
		JobCount: uint32(r.JobCount), UnhealthyJobCount: uint32(r.UnhealthyJobCount), UnhealthyJobs: unhealthyJobs(jobs), Jobs: jobs,
		Capacities: messages(info, r.Capacities, capacityMessage),
		Totals:     &pb.Totals{Locks: uint64(r.Totals.Locks), Sessions: uint64(r.Totals.Sessions), Leases: uint64(r.Totals.Leases), WholeCluster: r.Totals.WholeCluster},
	}, err
}

func unhealthyJobs(jobs []*pb.Job) (out []*pb.UnhealthyJob) {
	for _, j := range jobs {
		if j.LastRun != nil && (j.Overdue || j.FailedKeyCount > 0) {
			out = append(out, &pb.UnhealthyJob{Lock: j.Lock, LastRun: j.LastRun, LastSuccess: j.LastSuccess, Overdue: j.Overdue})
		}
	}
	return out
}

func capacityMessage(_ service.ReadInfo, c *service.Capacity) *pb.Capacity {
	return &pb.Capacity{Name: c.Name, Used: uint64(c.Used), Limit: uint64(c.Limit)}
}

func queueMessage(r service.ReadInfo, q *contention.Queue) *pb.Queue {
	return &pb.Queue{Lock: q.Oldest.Lock, Waiters: uint32(q.Length), Oldest: waiterMessage(r, &q.Oldest)}
}

func overdueMessage(r service.ReadInfo, h *core.HolderView) *pb.OverdueHold {
	return &pb.OverdueHold{Lock: h.Lock, Holder: holderMessage(r, h)}
}

func deadlockMessage(r service.ReadInfo, d *contention.Deadlock) *pb.Deadlock {
	out := &pb.Deadlock{Length: uint32(d.Length)}
	for _, s := range d.Steps {
		out.Steps = append(out.Steps, &pb.DeadlockStep{Waiter: waiterMessage(r, s.Wait), Holds: s.Holds, WaitsFor: s.Wait.Lock})
	}
	return out
}

func inspectLock(ctx context.Context, c *call, m *pb.InspectLockRequest) (*pb.InspectLockResponse, error) {
	in, info, err := c.InspectLock(ctx, m.Lock, m.AllowStale)
	out := &pb.InspectLockResponse{
		Lock: lockMessage(info, &in.Lock), ClosingRevision: uint64(in.Lock.Closing),
		Ended: messages(info.Moment, in.Ended, endedMessage), HistoryMs: wire.Millis(info.Since(in.Since)), Read: readInfo(info),
		Past: pastMessage(info.Moment, in.Past),
	}
	if in.Job != nil {
		out.Job = jobMessage(info.Moment, in.Job)
	}
	for i := range in.Refusals {
		out.Refusals = append(out.Refusals, refusedMessage(&in.Refusals[i]))
	}
	return out, err
}

func endedMessage(now service.Moment, g *core.EndedGrant) *pb.EndedGrant {
	out := &pb.EndedGrant{Event: eventMessage(now, &g.Event), AgoMs: wire.Millis(now.Ago(g.Clock, g.UnixMilli))}
	out.Event.By, out.FreedBy = g.Operators()
	if g.Revoked != nil {
		out.Revoked = true
		out.RevokeCause = service.CauseNames[g.Revoked.Cause]
		out.StoppingMs = millisBetween(g.Revoked, &g.Event)
	}
	if g.Granted != nil {
		out.HeldMs = new(millisBetween(g.Granted, &g.Event))
		out.GrantedUnixMs = g.Granted.UnixMilli
	}
	return out
}

func millisBetween(from, to *core.Event) uint64 {
	return wire.Millis(core.Elapsed(time.Duration(to.Clock-from.Clock), from.UnixMilli, to.UnixMilli))
}

func certificateMessage(now time.Time, c *service.Certificate) *pb.Certificate {
	return &pb.Certificate{Use: c.Use, File: c.File, ValidForMs: wire.Millis(max(c.NotAfter.Sub(now), 0))}
}

func clientCertificateMessage(now time.Time, c *service.ClientCertificate) *pb.ClientCertificate {
	return &pb.ClientCertificate{
		Identity: c.Identity, Issuer: c.Issuer, Host: c.Host, Connected: c.Connected,
		ValidForMs: wire.Millis(c.NotAfter.Sub(now)), LifetimeMs: wire.Millis(c.Lifetime),
	}
}
