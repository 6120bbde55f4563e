package service

import (
	"context"

	"holdfast/internal/driver"
	"holdfast/internal/state/policy"
)

// rule says who may start a call under a policy. The call's method then checks the
// names in the request, and filters its result.
type rule uint8

const (
	// public calls reveal no name or holder.
	public rule = iota + 1
	// byOwner calls keep or free what the caller already has, as shown by a session's
	// secret or a lease's owner. They need no right, and no quota refuses them.
	byOwner
	// byRequest calls may be a retry or a release, so their method decides.
	byRequest
	// identified calls need an identity, and count against its request rate.
	identified
	// audited calls go through [Call.operate], which also records a refusal. SetJob and RetireJob
	// first try what the lock right allows.
	audited
)

// rules has every call of every adapter, by its name in the metrics.
var rules = map[string]rule{
	"GetStatus": public, "WhoAmI": public, "Can": public,
	"KeepAlive": byOwner, "Release": byOwner, "Cancel": byOwner, "EndSession": byOwner, "RefundPeriod": byOwner, "ConfirmRun": byOwner,
	"MarkOverdue": byOwner,
	"Session":     byRequest, "OpenSession": byRequest, "Acquire": byRequest, "Put": byRequest, "Delete": byRequest,
	"GetLock": identified, "ListLocks": identified, "ListSessions": identified, "Watch": identified, "Poll": identified,
	"SignToken": identified, "CheckToken": identified, "KeyToken": identified, "ClusterStatus": identified,
	"ReportRefusals": identified, "ListRefusals": identified,
	"ListAudit": identified, "GetPolicy": identified, "Diagnose": identified, "InspectLock": identified,
	"ListIdentities": identified, "ListLeases": identified, "ListKeyLocks": identified, "SurveyMembers": identified, "ExtendSession": identified,
	"RevokeGrant": audited, "ReopenLock": audited, "RecordMove": audited, "ExpelSession": audited, "Backup": audited,
	"AddMember": audited, "RemoveMember": audited, "TransferLeadership": audited, "ApplyPolicy": audited, "ClearRun": audited,
	"SetJob": audited, "RetireJob": audited, "DismissFailures": audited, "ClearRuns": audited, "ListJobs": identified, "ReportStartFailure": identified,
	"EnsureJob": identified,

	"Record": public, "Report": public, "Renew": public, // served to peers only

	"etcd.Authenticate": public, "etcd.AuthStatus": public, "etcd.MemberList": public, "etcd.Check": public,
	"etcd.LeaseKeepAlive": byOwner, "etcd.LeaseRevoke": byOwner,
	"etcd.Txn": byRequest, "etcd.DeleteRange": byRequest, "etcd.Unlock": byRequest, "etcd.Resign": byRequest, "etcd.Watch": byRequest,
	"etcd.Range": identified, "etcd.Put": identified, "etcd.Compact": identified,
	"etcd.LeaseGrant": identified, "etcd.LeaseTimeToLive": identified, "etcd.LeaseLeases": identified,
	"etcd.Lock": identified, "etcd.Campaign": identified, "etcd.Proclaim": identified, "etcd.Leader": identified,
	"etcd.Observe": identified, "etcd.Status": identified, "etcd.Alarm": identified, "etcd.Defragment": identified,
}

// Admit must precede every call of an adapter. It refuses a method without a rule,
// even if there is no policy.
func (c *Call) Admit(ctx context.Context, method string) error {
	r, ok := rules[method]
	if !ok {
		return Deny(driver.LacksRight, "permission denied: the call %s has no access rule", method)
	}
	if !servedAtAnyVersion[method] {
		if err := c.s.awaitLowestVersion(ctx); err != nil {
			return err
		}
	}
	if c.s.cfg.Auth.NeedsPolicy(c.caller) != "" {
		// Clients take a refused greeting or stream for an outage, and retry. Both reveal no
		// name, and each request on the stream is denied for lack of an identity.
		connects := (method == "GetStatus" || method == "Session") && !c.caller.NoCertificate
		if err := c.admitUnderPolicy(ctx, r); err != nil && !connects {
			return err
		}
	}
	if r != identified {
		return nil
	}
	if err := c.authorize(ctx, anyIdentity); err != nil {
		return err
	}
	return c.meter(ctx)
}

// need returns what an identity lacks for a request, or "" if it lacks nothing.
type need func(who *policy.Identity) (lacks string)

func unless(allowed bool, lacks string) string {
	if allowed {
		return ""
	}
	return lacks
}

func anyCaller(*policy.Identity) string { return "" }

func anyIdentity(who *policy.Identity) string { return unless(who != policy.Nobody, "a credential") }

// toOpenSession keeps readers from using up the cluster's sessions.
func toOpenSession(who *policy.Identity) string {
	return unless(len(who.Locks[policy.Lock])+len(who.Locks[policy.Write]) > 0, "the lock or write right on any lock")
}

func onLock(right policy.Right, lock string) need {
	return func(who *policy.Identity) string { return lacksOnLock(who, right, lock) }
}

func lacksOnLock(who *policy.Identity, right policy.Right, lock string) string {
	if who.Can(right, lock) {
		return ""
	}
	return "the " + right.String() + " right on lock " + quote(lock)
}

func onAllLocks(right policy.Right) need {
	return func(who *policy.Identity) string {
		return unless(who.CanAll(right), "the "+right.String()+` right on "*"`)
	}
}

// need asks for some readable lock in the filter. The others are left out of results.
func (f Filter) need(who *policy.Identity) string {
	switch {
	case f.Lock != "":
		return lacksOnLock(who, policy.Read, f.Lock)
	case who.Locks[policy.Read].Overlaps(policy.Prefix(f.Prefix)):
		return ""
	}
	return "the read right on any lock that starts with " + quote(f.Prefix)
}
