package pgoperator

import (
	"context"

	"holdfast/engine/cluster"
	"holdfast/internal/engine/pgruns"
	"holdfast/internal/state/ending"
)

// endingsShown is the most losses of a lock that a history has, and the most long holds, as on a server.
const endingsShown = 50

// History returns a lock's losses and long holds. Its failed runs are among the runs of [Client.Get].
func (c Client) History(ctx context.Context, name string) (cluster.History, error) {
	found, err := c.Store.History(ctx, name, endingsShown)
	if err != nil {
		return cluster.History{}, err
	}
	h := cluster.History{LossesSince: found.LossesSince, LongHoldsSince: found.LongHoldsSince}
	for _, e := range found.Endings {
		token, err := pgruns.Token(name, e.TokenPrefix)
		if err != nil {
			return cluster.History{}, err
		}
		h.Notable = append(h.Notable, cluster.EndedGrant{
			Kind: "released", Cause: e.Cause, Lock: name, Label: e.Label, Host: e.Host, OnceFor: e.Key,
			Grant: e.Number, Token: token, TokenNumber: token.Number, By: e.RevokedBy,
			Since: e.Since, Time: e.Ended, Held: new(e.Ended.Sub(e.Since)), Ago: found.Now.Sub(e.Ended),
			Revoked: !e.Revoked.IsZero(),
			Failed:  e.Key != "" && e.Cause != string(ending.Released) && e.Cause != string(ending.SessionClosed),
		})
	}
	return h, nil
}
