package s3gate

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"holdfast/fence"
)

// What a prefix keeps beside its manifest, with the manifest's key before it.
const (
	// bodies begins the keys of bodies: domain/slot/number/random follow.
	bodies = ".holdfast-bodies/"
	// garbage is where a sweep notes what it has found, for the next one.
	garbage = ".holdfast-garbage"
)

// mostFound is how many bodies wait for their removal at most. Those beyond are
// found again once these are gone.
const mostFound = 100_000

// Sweep removes garbage: replaced and deleted bodies, and uploads by writers that
// were refused or crashed. It needs no token, and is safe to run from any process,
// concurrently with other operations, and across arbitrary pauses.
//
// A body is garbage if the manifest does not refer to it and its token is below the
// mark, so that no holder can still publish it. The current holder's bodies remain
// until the next holder arms the gate.
//
// keep protects readers of older manifests. A body is removed by the first sweep that
// starts at least keep after an earlier sweep found it to be garbage. If keep is 0,
// it is removed immediately and such readers get [ErrChanged]. Call Sweep
// periodically, with keep longer than any read.
//
// Sweep returns the number of bodies removed and the number left for a later sweep.
func (p *Prefix) Sweep(ctx context.Context, keep time.Duration) (removed, waiting int, err error) {
	g := p.gate
	bounded, cancel := g.withBound(ctx)
	defer cancel()
	v, err := g.load(bounded)
	if err != nil {
		return 0, 0, err
	}
	c, err := contentsOf(g.store, g.key, v.envelope)
	if err != nil {
		return 0, 0, err
	}
	named := make(map[string]bool, len(c.manifest.Objects))
	for _, b := range c.manifest.Objects {
		named[b.Key] = true
	}
	before, etag, err := g.found(bounded)
	if err != nil {
		return 0, 0, err
	}
	now, found := time.Now().UTC(), map[string]time.Time{}
	for key, err := range g.store.List(ctx, g.key+bodies) {
		if err != nil {
			return removed, len(found), fmt.Errorf("gate %s: cannot list the bodies: %w", g.guard.Gate, err)
		}
		key = strings.TrimPrefix(key, g.key)
		if named[key] || !v.overtook(key) {
			continue
		}
		since, known := before[key]
		if !known || since.After(now) { // another's clock may be ahead
			since = now
		}
		if now.Sub(since) < keep {
			if len(found) < mostFound {
				found[key] = since
			}
			continue
		}
		if err := g.store.Delete(ctx, g.key+key); err != nil && answerOf(err) != missing {
			return removed, len(found), fmt.Errorf("gate %s: cannot remove body %q: %w", g.guard.Gate, g.key+key, err)
		}
		removed++
	}
	if len(found)+len(before) == 0 {
		return removed, 0, nil
	}
	return removed, len(found), g.note(ctx, found, etag)
}

// overtook reports whether the mark is above the token in whose name a body was
// made, so that no put of a manifest that names it can take effect any more.
func (e envelope) overtook(key string) bool {
	parts := strings.Split(strings.TrimPrefix(key, bodies), "/")
	if len(parts) != 4 {
		return false
	}
	domain, err := fence.ParseDomain(parts[0])
	if err != nil {
		return false
	}
	slot, err := strconv.ParseUint(parts[1], 10, 32)
	if err != nil {
		return false
	}
	number, err := strconv.ParseUint(parts[2], 10, 64)
	return err == nil && number < e.Mark(domain, uint32(slot)).Number
}

// found returns which bodies earlier sweeps have known as garbage, and since when.
// It is for readers' sake only: what cannot be read is begun anew.
func (g *Gate) found(ctx context.Context) (since map[string]time.Time, etag string, err error) {
	text, etag, err := g.store.Get(ctx, g.key+garbage)
	if answerOf(err) == missing {
		return nil, "", nil
	}
	if err != nil {
		return nil, "", fmt.Errorf("gate %s: cannot read object %q: %w", g.guard.Gate, g.key+garbage, err)
	}
	if json.Unmarshal(text, &since) != nil {
		since = nil
	}
	return since, etag, nil
}

func (g *Gate) note(ctx context.Context, found map[string]time.Time, etag string) error {
	text, err := json.Marshal(found)
	if err != nil {
		return err
	}
	err = g.store.Put(ctx, g.key+garbage, text, etag)
	switch answerOf(err) {
	case done, refused, raced: // another sweep was at work, and has noted the same
		return nil
	}
	return fmt.Errorf("gate %s: cannot write object %q: %w", g.guard.Gate, g.key+garbage, err)
}
