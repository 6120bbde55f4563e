package core

import (
	"context"
	"errors"

	"holdfast/fence"
)

// Unarmed reports whether err refuses a token as unarmed. An intent or a floor may still show that it is stale.
func Unarmed(err error) bool { return fence.KindOf(err) == fence.KindUnarmed }

// AnnounceUnarmed calls announce if err is this gate's refusal of t as unarmed. Every lower token's grant
// has ended, and announce stores t as the intent, which makes those tokens stale. The refused
// transaction must be over, because its rollback would undo that.
func (g *Base) AnnounceUnarmed(ctx context.Context, t fence.Token, err error, announce func(context.Context) error) {
	refusal, ok := errors.AsType[*fence.UnarmedError](err)
	if !ok || refusal.Gate != g.Guard.Gate || refusal.Offered != t {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.Bound)
	defer cancel()
	_ = announce(ctx) // t has written nothing, so safety does not depend on this
}
