package filegate

import (
	"context"
	"fmt"
	"strconv"

	"holdfast/fence"
	"holdfast/gate/internal/marks"
)

// judge is [fence.Judge], but also refuses t as stale if a higher token has been announced.
func (g *Gate) judge(p *place, r marks.Record, t fence.Token, use fence.Use) (fence.Verdict, error) {
	verdict, err := fence.Judge(g.guard, r.Active, r.Mark(t.Domain, t.Slot), t, use)
	if err != nil && fence.KindOf(err) != fence.KindUnarmed {
		return verdict, err
	}
	if newer := g.intent(p, t); newer.Number > t.Number {
		return fence.Refuse, &fence.StaleError{Gate: g.guard.Gate, Offered: t, Seen: newer}
	}
	return verdict, err
}

// announce records that t exists, so that older holders of its slot stop writing and cannot starve
// its arming (E5). Safety rests on the mark alone, so the intent need not be on disk, and a lower
// one that comes late does no harm.
func (g *Gate) announce(ctx context.Context, p *place, t fence.Token) error {
	name, f, err := g.scratch(ctx, p, "intent", 0o666)
	if err != nil {
		return err
	}
	defer f.Close()
	defer p.room.Remove(name) // gone already after the rename
	shareRecord(f)
	if _, err := f.WriteString(t.String()); err != nil {
		return fmt.Errorf("gate %s: %w", g.guard.Gate, err)
	}
	g.reached(ctx, pointAnnounce)
	if err := p.room.Rename(name, intentName(t.Slot)); err != nil {
		return fmt.Errorf("gate %s: %w", g.guard.Gate, err)
	}
	return nil
}

func intentName(slot uint32) string { return "intent-" + strconv.FormatUint(uint64(slot), 10) }

// intent returns the token that was last announced in t's slot, or none.
func (g *Gate) intent(p *place, t fence.Token) fence.Token {
	text, err := p.room.ReadFile(intentName(t.Slot))
	if err != nil {
		return fence.Token{}
	}
	newer, err := fence.ParseToken(string(text))
	if err != nil || newer.Domain != t.Domain || newer.Lock != t.Lock {
		return fence.Token{}
	}
	return newer
}
