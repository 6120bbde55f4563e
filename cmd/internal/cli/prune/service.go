package prune

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/cluster"
	"holdfast/fence"
)

// TokenLock is the lock that [Cluster] acquires for a moment, to get a new token.
const TokenLock = "holdfast-gate-prune"

const (
	tokenTimeout = 30 * time.Second
	// The API shows this many holders of a lock in a list, and in a lookup.
	holdersListed, holdersShown = 100, 1000
)

// Cluster is the Service of a Holdfast server.
type Cluster struct{ Client *cluster.Client }

// NewToken implements Service. The floor must be an issued number, because clients report it
// with their refusals, and a number above the service's counter raises an alarm.
func (c Cluster) NewToken(ctx context.Context) (fence.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	if err := c.requireAllLocks(ctx); err != nil {
		return fence.Token{}, err
	}
	grant, err := c.Client.Acquire(ctx, TokenLock, cluster.AcquireOptions{})
	if err != nil {
		return fence.Token{}, err
	}
	return grant.Token(), grant.Release(ctx)
}

// Held implements Service.
func (c Cluster) Held(ctx context.Context, prefix string) (held []fence.Token, err error) {
	for l, err := range c.Client.List(ctx, prefix, cluster.ListOptions{PageSize: 1000}) {
		// Shared holders have one token, but each permit has its own.
		if err == nil && l.Limit > holdersListed && len(l.Holders) == holdersListed {
			l, err = c.Client.Get(ctx, l.Name, cluster.GetOptions{})
		}
		if err != nil {
			return nil, err
		}
		if l.Limit > holdersShown && len(l.Holders) == holdersShown {
			return nil, fmt.Errorf("the service lists only %d holders of lock %q: prune when it has fewer, or use a prefix that excludes it", holdersShown, l.Name)
		}
		for _, h := range l.Holders {
			held = append(held, h.Token)
		}
	}
	return held, c.requireAllLocks(ctx) // the policy may have changed
}

// requireAllLocks is needed because a list silently omits the locks that its caller may not read.
func (c Cluster) requireAllLocks(ctx context.Context) error {
	who, err := c.Client.WhoAmI(ctx)
	if err == nil && who.Enforced && !who.Operator {
		return errors.New("the access policy may hide holders from this identity: prune as an operator")
	}
	return err
}
