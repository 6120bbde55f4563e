package workload

import (
	"strconv"
	"strings"
	"time"

	"holdfast/fence"
	"holdfast/sim/internal/random"
	"holdfast/sim/internal/world"
)

// readAndArm is the bug of reading before arming the gate.
func (h *Grant) readAndArm() {
	fail := func() { h.release(true) }
	h.callResource(world.GateWrites, func(r *Resource) effect { return respond(world.Response{Version: r.Version}) }, func(read world.Response) {
		h.callResource(world.GateArms, func(r *Resource) effect { return r.arm(h) }, func(a world.Response) {
			if a.Retry {
				fail()
				return
			}
			h.base = read.Version
			h.next()
		}, fail)
	}, fail)
}

// readBare is the bug of trusting a token's number and ignoring its other fields.
func (r *Resource) readBare(text string) fence.Token {
	number, _, _ := strings.Cut(text, "@")
	n, _ := strconv.ParseUint(number, 10, 64)
	return fence.Token{Domain: r.lock.Active, Incarnation: 1, Lock: r.lock.Name, Slot: r.slot, Mode: fence.Exclusive, Number: n}
}

// writeLater is the bug of writing some time after the check.
func (r *Resource) writeLater(h *Grant, base int) world.Response {
	r.w.After(random.Between(r.w.Net.Rng, 0, 20*time.Millisecond), func() {
		if h.Token.Mode == fence.Exclusive {
			r.commit(h, base)
		}
	})
	if h.Token.Mode == fence.Exclusive {
		return world.Response{Version: r.Version + 1}
	}
	return world.Response{Version: r.Version}
}
