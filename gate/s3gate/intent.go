package s3gate

import (
	"context"
	"strconv"

	"holdfast/fence"
)

// A raise that lost against another write leaves word of it in an object beside
// the guarded one, and a writer that lost looks there: so a crowd of writers
// drains instead of starving the raise (E5). It is for liveness only. The mark
// decides, and it costs nothing while nobody is in the way. The writer of a large
// object always looks: with a faster link than the next holder, it never loses.

func (g *Gate) intentKey(slot uint32) string {
	return g.key + ".holdfast-intent-" + strconv.FormatUint(uint64(slot), 10)
}

// announce leaves word that t is being armed. If it fails, it is left out.
func (g *Gate) announce(ctx context.Context, t fence.Token) {
	body, etag, err := g.store.Get(ctx, g.intentKey(t.Slot))
	if err != nil && !mayBeMissing(err) {
		return
	}
	if was, err := fence.ParseToken(string(body)); err == nil && was.Domain == t.Domain && was.Number >= t.Number {
		return
	}
	_ = g.store.Put(ctx, g.intentKey(t.Slot), []byte(t.String()), etag)
}

// overtaken refuses t if a newer token is being armed in its slot, or was.
func (g *Gate) overtaken(ctx context.Context, t fence.Token) error {
	body, _, err := g.store.Get(ctx, g.intentKey(t.Slot))
	if err != nil {
		return nil
	}
	newer, err := fence.ParseToken(string(body))
	if err != nil || newer.Domain != t.Domain || newer.Lock != t.Lock || newer.Number <= t.Number {
		return nil
	}
	return &fence.StaleError{Gate: g.guard.Gate, Offered: t, Seen: newer}
}
