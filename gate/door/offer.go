package door

import "holdfast/fence"

// An offer is a token that is presented at a door.
type offer struct {
	guard    fence.Guard
	token    fence.Token
	use      fence.Use
	mayRaise bool // it arms, or the door has Config.ArmOnWrite
}

// judge adds the announced tokens to [fence.Judge]. It is called with mu held.
func (r *room) judge(o offer) (fence.Verdict, error) {
	t := o.token
	verdict, err := fence.Judge(o.guard, r.mu.record.active, r.mu.record.seen(t), t, o.use)
	if err != nil && fence.KindOf(err) != fence.KindUnarmed {
		return fence.Refuse, err
	}
	newer := r.mu.announced[t.Slot]
	switch {
	case newer.Domain == t.Domain && newer.Number > t.Number:
		return fence.Refuse, &fence.StaleError{Gate: o.guard.Gate, Offered: t, Seen: newer}
	case err == nil:
		return verdict, nil
	case o.mayRaise:
		return fence.Raise, nil
	}
	// The write is refused, but its token proves that all lower ones have lost the lock.
	r.mu.announced[t.Slot] = t
	return fence.Refuse, err
}
