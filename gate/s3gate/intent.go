package s3gate

import (
	"context"
	"strconv"
	"strings"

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

// afterUnarmed ends the name of a version that an unarmed write has put, with the same marks and
// payload. It sends the next writer to the intent, which healthy writes need not read.
const afterUnarmed = "-announced"

// judge is [fence.Judge]. After an unarmed write, it also refuses t as stale if a higher token has been announced.
func (g *Gate) judge(ctx context.Context, e envelope, t fence.Token, use fence.Use) (fence.Verdict, error) {
	verdict, err := fence.Judge(g.guard, e.Active, e.Mark(t.Domain, t.Slot), t, use)
	if err != nil && fence.KindOf(err) != fence.KindUnarmed {
		return verdict, err
	}
	if strings.HasSuffix(e.writes[0], afterUnarmed) {
		if stale := g.overtaken(ctx, t); stale != nil {
			return fence.Refuse, stale
		}
	}
	return verdict, err
}

// announceUnarmed makes the tokens below t stale, because t proves that their grants have ended.
// If it fails, they pass until the gate is armed.
func (g *Gate) announceUnarmed(ctx context.Context, was version, t fence.Token) {
	g.announce(ctx, t)
	_, _ = g.change(ctx, was, func(e envelope) (envelope, error) {
		if !strings.HasSuffix(e.writes[0], afterUnarmed) && e.Mark(t.Domain, t.Slot).Number < t.Number {
			e = e.next()
			e.writes[0] += afterUnarmed
		}
		return e, nil
	})
}

// announce leaves word that t exists. If it fails, it is left out.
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

// overtaken refuses t if a newer token has been announced in its slot.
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
