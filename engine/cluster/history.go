package cluster

import (
	"context"
	"time"

	"holdfast/internal/wire"
	"holdfast/internal/wire/holdfastv1"
)

// A History describes the earlier holders of a lock. Both lists have the newest first, and a grant
// may be in both.
type History struct {
	// Recent has at most 50 grants from the cluster's recent events.
	Recent []EndedGrant
	// Notable has the losses, failed runs and long holds that the answering member remembers, at
	// most 50 of each.
	Notable []EndedGrant
	// These are the times of day after which Notable has every record of its kind.
	LossesSince, FailedRunsSince, LongHoldsSince time.Time
	// Incomplete reports that a session has ended with over 1000 locks, and only that many were recorded.
	Incomplete bool
}

// An EndedGrant describes how a grant or a run ended.
type EndedGrant struct {
	Event                      // of kind released
	TokenNumber uint64         // also if the event has no Token
	Ago         time.Duration  // since it ended
	Held        *time.Duration // nil if its start is not known
	Since       time.Time      // time of day of the grant; zero if it is not known
	Revoked     bool
	RevokeCause string        // operator or max-hold, if known
	Stopping    time.Duration // from the revocation until the end
	FreedBy     string        // the operator who ended it at once; By has the one who had revoked it

	// The remaining fields are set only in [History.Notable].

	Silent     time.Duration // if it expired: the time without a renewal
	NotStarted bool          // its run did not start; the event may then have no cause or grant
	Reason     string        // why it did not start, if its client said so
	Exit       Exit          // zero unless the holder reported one
}

// History returns what the service remembers of a lock's earlier holders.
func (c *Client) History(ctx context.Context, name string) (History, error) {
	res, _, e := timedCall(ctx, c.mux, always, clients.InspectLock, &holdfastv1.InspectLockRequest{Lock: name})
	if e != nil {
		return History{}, asRead(e)
	}
	var d decoder
	past := res.GetPast()
	h := History{
		Recent:          d.endedGrants(res.GetEnded()),
		Notable:         d.endedGrants(past.GetEnded()),
		LossesSince:     time.UnixMilli(past.GetLossesFromUnixMs()),
		FailedRunsSince: time.UnixMilli(past.GetFailedRunsFromUnixMs()),
		LongHoldsSince:  time.UnixMilli(past.GetLongHoldsFromUnixMs()),
		Incomplete:      past.GetOmissions(),
	}
	return h, d.result()
}

// timeOfDay converts a field in Unix milliseconds, in which 0 means unknown.
func timeOfDay(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli)
}

func (d *decoder) endedGrants(list []*holdfastv1.EndedGrant) (out []EndedGrant) {
	for _, m := range list {
		g := EndedGrant{
			Event: d.event(m.GetEvent()), TokenNumber: m.GetEvent().GetTokenNumber(), Ago: wire.FromMillis(m.GetAgoMs()),
			Revoked: m.GetRevoked(), RevokeCause: m.GetRevokeCause(), Stopping: wire.FromMillis(m.GetStoppingMs()),
			Silent: wire.FromMillis(m.GetSilentMs()), NotStarted: m.GetNotStarted(), Reason: m.GetReason(),
			Exit:  Exit{Code: int(m.GetExitCode()), Signal: m.GetSignal()},
			Since: timeOfDay(m.GetGrantedUnixMs()), FreedBy: m.GetFreedBy(),
		}
		if m.HeldMs != nil {
			g.Held = new(wire.FromMillis(m.GetHeldMs()))
		}
		out = append(out, g)
	}
	return out
}
